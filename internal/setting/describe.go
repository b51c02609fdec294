package setting

import (
	"reflect"
	"strings"
	"time"
)

// Description is what a program's users may rely on about a key.
type Description struct {
	Name      string // in an array of tables, such as queue[].path
	Kind      string // "size", "duration", or the Go type
	Default   string // in TOML syntax
	Number    bool
	Zero      bool  // the default is the zero value
	Min, Max  int64 // of a Number
	Choices   []string
	Variables []string
	Flag      string
	Reload    bool
}

// Describe returns a description of every key of c. It does not change c.
func Describe(c Sections) (all []Description) {
	var s Set
	c.Declare(&s)
	for _, section := range s.all() {
		for _, k := range section.keys {
			d := k.describe()
			if section.table {
				d.Name = section.Name + "[]" + strings.TrimPrefix(k.Name, section.Name)
			} else {
				d.Variables = append(d.Variables, s.Variable(k.Name))
			}
			all = append(all, d)
		}
	}
	for _, r := range s.repeated {
		for _, d := range Describe(reflect.New(r.list.Type().Elem()).Interface().(Sections)) {
			d.Name, d.Variables, d.Flag = r.name+"[]"+strings.TrimPrefix(d.Name, r.name), nil, ""
			all = append(all, d)
		}
	}
	return all
}

func (k *Key) describe() Description {
	d := Description{
		Name: k.Name, Kind: k.field.Type().String(), Default: k.format(k.def, nil), Zero: k.def.IsZero(),
		Number: k.field.CanInt(), Min: k.minValue, Max: k.maxValue, Choices: k.oneOf, Flag: k.Flag, Reload: k.Reload,
	}
	if k.bytes {
		d.Kind = "size"
	} else if k.field.Type() == reflect.TypeFor[time.Duration]() {
		d.Kind = "duration"
	}
	if k.Variable != "" {
		d.Variables = []string{k.Variable}
	}
	return d
}

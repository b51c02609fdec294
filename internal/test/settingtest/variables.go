package settingtest

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/setting"
)

// sample is a value as a file has it, and the ways to write it in a variable.
type sample struct {
	inFile     string
	inVariable []string
}

// samples has values for each kind of setting.
var samples = map[string][]sample{
	"bool":     {{`true`, []string{"true"}}},
	"string":   {{`"seven"`, []string{"seven"}}},
	"int":      {{`7`, []string{"7"}}},
	"float64":  {{`0.5`, []string{"0.5"}}},
	"size":     {{`"7MiB"`, []string{"7MiB"}}},
	"duration": {{`"7s"`, []string{"7s"}}},
	"[]uint32": {{`[7, 8]`, []string{"7,8", "[7, 8]"}}},
	"[]string": {{`["a", "b"]`, []string{"a, b"}}, {`["a,b", " c"]`, []string{`["a,b", " c"]`}}},
	"map[string]string": {
		{`{ a = "{.a}", B-c = "d=e" }`, []string{`a={.a}, B-c=d=e`}},
		{`{ "a.b" = "c, d" }`, []string{`{ "a.b" = "c, d" }`, `{"a.b": "c, d"}`}},
	},
}

// unchecked leaves out the checks that involve several keys, so that each can be set alone.
type unchecked struct{ setting.Sections }

func (unchecked) Check(*setting.Loader) {}

// EverySettingComesFromTheEnvironment sets each declared key through the variable for the whole text, and through
// its own variable. Both must give the same configuration. Only the keys of a [[table]] may lack a variable.
func EverySettingComesFromTheEnvironment[C setting.Config](t *testing.T, empty func() C) {
	var set setting.Set
	empty().Declare(&set)
	load := func(variable, text string) (C, *setting.Loader) {
		c := empty()
		return c, setting.Load(unchecked{c}, setting.Source{Env: []string{variable + "=" + text}})
	}
	for _, d := range setting.Describe(empty()) {
		key := strings.Replace(d.Name, "[]", "[0]", 1)
		isInTable := key != d.Name
		if len(samples[d.Kind]) == 0 || len(d.Variables) == 0 && !isInTable {
			t.Errorf("%s, of kind %s, has no sample or no variable", d.Name, d.Kind)
		}
		for _, s := range samples[d.Kind] {
			text := d.Name + " = " + s.inFile
			if table, rest, found := strings.Cut(text, "[]."); found {
				text = "[[" + table + "]]\n" + rest
			}
			fromText, loaded := load(set.TextVariable(), text)
			if v := valueOf(loaded, key); !strings.HasPrefix(v.Origin, set.TextVariable()+":") {
				t.Errorf("%s does not set %s: %+v, %v", set.TextVariable(), key, v, loaded.Err())
			}
			if isInTable {
				continue
			}
			variable := set.Variable(d.Name)
			for _, form := range s.inVariable {
				c, l := load(variable, form)
				if v := valueOf(l, key); v.Origin != variable || !haveSameValues(c, fromText) {
					t.Errorf("%s=%s gives %+v, want %s: %v", variable, form, v, s.inFile, l.Err())
				}
			}
		}
	}
}

func valueOf(l *setting.Loader, key string) setting.Value {
	all := l.Values()
	if i := slices.IndexFunc(all, func(v setting.Value) bool { return v.Key == key }); i >= 0 {
		return all[i]
	}
	return setting.Value{}
}

// haveSameValues compares the secrets too, which Loader.Values hides. It may change b.
func haveSameValues(a, b setting.Sections) bool {
	changed, restart := setting.Update(a, b)
	return len(changed)+len(restart) == 0
}

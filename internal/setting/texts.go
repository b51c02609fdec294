package setting

// Texts returns the strings that are set in a section, unredacted, by their keys within it. An entry of a table has
// the key TABLE.NAME.
func Texts(declare func(*Section)) map[string]string {
	var set Set
	section := set.Section("", "")
	declare(section)
	texts := map[string]string{}
	for _, k := range section.keys {
		switch value := k.field.Interface().(type) {
		case string:
			if value != "" {
				texts[k.Name] = value
			}
		case map[string]string:
			for name, text := range value {
				texts[k.Name+"."+name] = text
			}
		}
	}
	return texts
}

// ValueOf returns the value of a key of o. It reports false if o has no such key of that type.
func ValueOf[T any](o Options, name string) (value T, ok bool) {
	var declared Section
	o.Declare(&declared)
	for _, k := range declared.keys {
		if k.Name == name {
			value, ok = k.field.Interface().(T)
		}
	}
	return value, ok
}

package setting

// Overrides adds a section with the keys of o, each of which replaces the same key of the section parent.
// Loader.Given and Overlay put the two together.
func (s *Set) Overrides(name, help, parent string, o Options) {
	section := s.Section(name, help)
	o.Declare(section)
	for _, k := range section.keys {
		k.Help = "Overrides " + qualify(parent, k.short()) + ", which applies unless this is set."
	}
}

// Given returns the keys of o that are set in a section, without the name of the section.
func (l *Loader) Given(section string, o Options) (keys []string) {
	var declared Section
	o.Declare(&declared)
	for _, k := range declared.keys {
		if l.Origin(qualify(section, k.Name)) != "" {
			keys = append(keys, k.Name)
		}
	}
	return keys
}

// Overlay copies the values of some keys from src to dst.
func Overlay[O Options](dst, src O, keys []string) {
	var to, from Section
	dst.Declare(&to)
	src.Declare(&from)
	for _, name := range keys {
		to.Key(name).field.Set(from.Key(name).field)
	}
}

package setting

import (
	"reflect"
	"slices"
	"strings"
)

// input is a value as the user gave it, before anything was derived from it.
type input struct {
	origin string
	value  any
}

// Mix is like Load for a mixture of two loaded configurations. The keys and Repeated sections in kept
// come from running, and the others from next. It starts from what the user gave, so derived values and
// faults are those of a file with that mixture. Lists declared with Tables stay empty.
func Mix(c Config, running, next *Loader, kept []string) *Loader {
	loaderOf := func(key string) *Loader {
		section, _, _ := strings.Cut(key, ".")
		if slices.Contains(kept, key) || slices.Contains(kept, section) {
			return running
		}
		return next
	}
	l := newLoader(c)
	l.env = next.env
	for key := range l.keys {
		l.copyInput(loaderOf(key), key)
	}
	for _, r := range l.set.repeated {
		tables := loaderOf(r.name).parts[r.name]
		r.list.Set(reflect.MakeSlice(r.list.Type(), len(tables), len(tables)))
		for i, sections := range r.all() {
			part := newLoader(sections)
			part.env = l.env
			for key := range part.keys {
				part.copyInput(tables[i], key)
			}
			l.parts[r.name] = append(l.parts[r.name], part)
		}
	}
	l.validate(c)
	return l
}

func (l *Loader) copyInput(from *Loader, key string) {
	if in, given := from.inputs[key]; given {
		l.Set(key, in.origin, in.value)
	}
}

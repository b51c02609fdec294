package setting

import (
	"errors"
	"fmt"
	"slices"
)

// Unused reports a fault if the file changes a key of the section although the key named by cause
// leaves it without effect. why completes "has no effect". A flag or variable for cause may override
// the file, and one environment may serve several files, so neither is a fault.
func (l *Loader) Unused(section, cause, why string) {
	for _, s := range l.sections {
		if s.Name != section {
			continue
		}
		for _, k := range s.keys {
			if k.Name != cause && l.UnusedKey(k.Name, cause, why) {
				return
			}
		}
	}
}

// UnusedKey is like Unused for one key. It returns whether it reported a fault.
func (l *Loader) UnusedKey(key, cause, why string) bool {
	k, origin := l.keys[key], l.origins[key]
	overridden := l.origins[cause] != "" && !l.inFile(l.origins[cause])
	unchanged := k.full() == k.format(k.def, nil) || k.formerDef.IsValid() && k.full() == k.format(k.formerDef, nil)
	if !l.inFile(origin) || overridden || l.unparsed[key] || unchanged {
		return false
	}
	l.Fault(origin, key, fmt.Errorf("%w %s", errUnused, why))
	return true
}

// errUnused is wrapped by the faults that Unused reports.
var errUnused = errors.New("has no effect")

func (l *Loader) inFile(origin string) bool {
	_, ok := l.lines[origin]
	return ok
}

// IgnoreUnused forgets the faults that Unused reported.
func (l *Loader) IgnoreUnused() {
	l.all = slices.DeleteFunc(l.all, func(f *Fault) bool { return errors.Is(f, errUnused) })
}

package setting

import (
	"slices"
	"strings"
	"time"
)

// Sinks outside this module reach these through setup.Faults. Sinks in it use Complete.

// NewFaults returns an empty Faults for the keys of section.
func NewFaults(section string) *Faults { return &Faults{section: section} }

// Choose defaults *v to the first allowed value, and adds a fault if it is none of them.
func (f *Faults) Choose(key string, v *string, allowed ...string) {
	if *v == "" {
		*v = allowed[0]
	}
	f.If(!slices.Contains(allowed, *v), key, "%q is not one of %s", *v, strings.Join(allowed, ", "))
}

// Number defaults *v to def, and adds a fault if it is out of bounds.
func (f *Faults) Number(key string, v *int, def, least, most int) {
	if *v == 0 {
		*v = def
	}
	f.If(*v < least || *v > most, key, "%d is not between %d and %d", *v, least, most)
}

// Time defaults *v to def, and adds a fault if it is negative.
func (f *Faults) Time(key string, v *time.Duration, def time.Duration) {
	if *v == 0 {
		*v = def
	}
	f.If(*v < 0, key, "%v is negative", *v)
}

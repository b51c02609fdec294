package setting

import "strings"

// Rank orders the places that a value can come from. A higher one overrides a lower one.
type Rank int

// The ranks.
const (
	FromDefault Rank = iota
	FromFile
	FromVariable
	FromFlag
)

// RankOf returns the rank of an origin, as Origin returns it.
func RankOf(origin string) Rank {
	switch {
	case origin == "":
		return FromDefault
	case strings.Contains(origin, ":"): // only a file has lines
		return FromFile
	case strings.HasPrefix(origin, "--"):
		return FromFlag
	}
	return FromVariable
}

// Derive is like Set for a value that Check works out from others. Mix does not copy it, because it runs Check again.
func (l *Loader) Derive(key, origin string, v any) {
	l.origins[key] = origin
	if err := l.keys[key].set(v); err != nil {
		l.Fault(origin, key, err)
	}
}

// HasText reports whether a key of type string has a value that is not empty.
func (l *Loader) HasText(key string) bool { return l.keys[key].field.String() != "" }

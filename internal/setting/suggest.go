package setting

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

var errUnknownKey = errors.New("unknown key")

// maxSuggestions is the number of faults after which unknown keys get no suggestion, which is slow.
const maxSuggestions = 50

// suggestKeys adds the closest match to each unknown key. It runs once all values are read, because a later line or
// a flag may choose the type that the match depends on.
func (l *Loader) suggestKeys() {
	for _, f := range l.parseFaults[:min(len(l.parseFaults), maxSuggestions)] {
		if !errors.Is(f.Err, errUnknownKey) {
			continue
		}
		if best := l.closestKey(f.Key); best != "" {
			f.Err = fmt.Errorf("unknown key: did you mean %s?", best)
		}
	}
}

func (l *Loader) closestKey(name string) string {
	section, last := splitKey(name)
	var chosen, inFile, rest []string
	for _, key := range names(l.keys) {
		own, _ := splitKey(key)
		selected, excluded := l.selection(own)
		switch {
		case selected:
			chosen = append(chosen, key)
		case excluded && own != section:
		case l.origins[own] != "":
			inFile = append(inFile, key)
		default:
			rest = append(rest, key)
		}
	}
	candidates := slices.Concat(chosen, inFile, rest)
	best := Nearest(name, candidates)
	if best != "" && distance(name, best) <= 1 {
		return best
	}
	for _, key := range candidates {
		if strings.HasSuffix(key, "."+last) { // the right key in the wrong section
			return key
		}
	}
	if kind := l.chosenType(section); best == "" && kind != "" { // misspelled, and outside its type's section
		return Nearest(section+"."+kind+"."+last, chosen)
	}
	return best
}

// selection reports whether a section such as sink.http is selected or excluded by the key sink.type.
func (l *Loader) selection(section string) (selected, excluded bool) {
	parent, name := splitKey(section)
	kind := l.chosenType(parent)
	if kind == "" {
		return false, false
	}
	isType := slices.Contains(l.keys[parent+".type"].oneOf, name)
	return name == kind, isType && name != kind
}

// chosenType returns the value of the section's key "type", or "" if that is not set.
func (l *Loader) chosenType(section string) string {
	kind, _ := l.inputs[section+".type"].value.(string)
	return kind
}

func splitKey(name string) (section, last string) {
	dot := strings.LastIndex(name, ".")
	return name[:max(dot, 0)], name[dot+1:]
}

// Package compattest fails a test when a change breaks what a release has promised. The promises
// are the lines of the files in snapshots/; see docs/reference/compatibility.md.
//
// This package's own tests guard what can be seen from outside: the Go API, JSON, metrics and the
// other clients. Commands, settings and routes are guarded by tests next to their code.
package compattest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
)

// Facts are true statements about the present code. Each is a line "name: meaning", and a name may
// have several. The value tells whether the line belongs in a snapshot.
//
// Something that may grow is one fact per element. Something that must not grow, such as the methods
// of an interface, is one fact with the whole list.
type Facts map[string]bool

// Add adds a fact.
func (f Facts) Add(name, meaning string, args ...any) { f[line(name, meaning, args)] = true }

// Implies adds a fact that is weaker than another one: it is true, but not worth recording.
func (f Facts) Implies(name, meaning string, args ...any) {
	if l := line(name, meaning, args); !f[l] {
		f[l] = false
	}
}

func line(name, meaning string, args []any) string {
	return strings.Join(strings.Fields(name+": "+fmt.Sprintf(meaning, args...)), " ")
}

// The meanings of bounds. A wider bound implies a narrower one.
const (
	lowerBound = "accepts from %d"
	upperBound = "accepts up to %d"
)

// meanings returns all present meanings of a name, sorted.
func (f Facts) meanings(name string) (all []string) {
	for l := range f {
		if meaning, ok := strings.CutPrefix(l, name+": "); ok {
			all = append(all, meaning)
		}
	}
	slices.Sort(all)
	return all
}

// broken returns a message for each recorded line that is not true any more.
func (f Facts) broken(recorded []string) (messages []string) {
	for _, l := range recorded {
		if _, holds := f[l]; holds {
			continue
		}
		name, was, _ := strings.Cut(l, ": ")
		now := f.meanings(name)
		fresh := strings.Join(slices.DeleteFunc(slices.Clone(now), func(meaning string) bool {
			return !f[name+": "+meaning] || slices.Contains(recorded, name+": "+meaning)
		}), "; ")
		switch {
		case slices.ContainsFunc(now, func(meaning string) bool { return wider(meaning, was) }):
		case len(now) == 0:
			messages = append(messages, fmt.Sprintf("%s was removed (%s)", name, was))
		case fresh == "":
			messages = append(messages, fmt.Sprintf("%s has changed: '%s' no longer holds", name, was))
		default:
			messages = append(messages, fmt.Sprintf("%s has changed from '%s' to '%s'", name, was, fresh))
		}
	}
	return messages
}

// wider reports whether both meanings are the same kind of bound, and now accepts more than was.
func wider(now, was string) bool {
	var a, b int64
	both := func(format string) bool {
		_, errNow := fmt.Sscanf(now, format, &a)
		_, errWas := fmt.Sscanf(was, format, &b)
		return errNow == nil && errWas == nil
	}
	return both(lowerBound) && a < b || both(upperBound) && a > b
}

// Check fails the test for each line of the named snapshots that is not among the facts. With
// SNAPSHOTS=record in the environment, it adds the new facts to the last snapshot.
func Check(t *testing.T, facts Facts, snapshots ...string) {
	t.Helper()
	dir := filepath.Join(launchtest.Root(), "internal", "test", "compattest", "snapshots")
	added, err := check(dir, facts, os.Getenv("SNAPSHOTS") == "record", snapshots)
	if err != nil {
		t.Errorf("%v\nIf the manual shows it, this breaks programs. Undo the change, or add its upgrade step to "+
			"CHANGELOG.md and delete the line from the snapshot (CONTRIBUTING.md, \"Releases\").", err)
	}
	if added > 0 {
		t.Logf("%d facts are new; make snapshots records them", added)
	}
}

func check(dir string, facts Facts, record bool, snapshots []string) (added int, err error) {
	var errs []error
	var file string
	var lines []string
	known := map[string]bool{}
	for _, name := range snapshots {
		file = filepath.Join(dir, name+".txt")
		text, err := os.ReadFile(file)
		if err != nil && (!record || !errors.Is(err, fs.ErrNotExist)) {
			return 0, err
		}
		lines = strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
		for _, message := range facts.broken(lines) {
			errs = append(errs, fmt.Errorf("snapshots/%s.txt: %s", name, message))
		}
		for _, l := range lines {
			known[l] = true
		}
	}
	for l, worth := range facts {
		if worth && !known[l] {
			lines, added = append(lines, l), added+1
		}
	}
	// The new meaning of a changed name would contradict the old line, so a break records nothing.
	if !record || added == 0 || len(errs) > 0 {
		return added, errors.Join(errs...)
	}
	slices.Sort(lines)
	return 0, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644)
}

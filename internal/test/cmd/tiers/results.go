package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/weir-agent/weir/internal/test/testtier"
)

const module = "github.com/weir-agent/weir/"

// A test is a Go test or subtest in the package at path, or the script at path if it has no name.
type test struct{ path, name string }

func (t test) String() string { return strings.TrimSpace(t.path + " " + t.name) }

func (t test) isScript() bool { return t.name == "" }

// ancestors returns the tests that contain a subtest.
func (t test) ancestors() []test {
	var all []test
	for i, char := range t.name {
		if char == '/' {
			all = append(all, test{t.path, t.name[:i]})
		}
	}
	return all
}

// An outcome is what became of a test. Of several runs of a test, the greatest outcome counts.
type outcome int

const (
	notRun outcome = iota
	leftToPrerelease
	skipped
	passed
	failed
)

func (o outcome) String() string {
	return [...]string{"did not run", "left to make prerelease", "skipped", "passed", "failed"}[o]
}

type results map[test]outcome

// readResults reads the output of go test -json from the .json files in dir. Its other files list the scripts that
// have passed.
func readResults(dir string) (results, error) {
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	all := results{}
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			return nil, err
		}
		parse := parseScripts
		if path.Ext(file.Name()) == ".json" {
			parse = parseEvents
		}
		for t, o := range parse(string(text)) {
			all[t] = max(all[t], o)
		}
	}
	return all, nil
}

func parseScripts(text string) results {
	r := results{}
	for script := range strings.FieldsSeq(text) {
		r[test{path: script}] = passed
	}
	return r
}

func parseEvents(text string) results {
	r := results{}
	isLeft := map[test]bool{}
	ofSubtests := results{}
	for line := range strings.Lines(text) {
		var event struct{ Action, Package, Test, Output string }
		if json.Unmarshal([]byte(line), &event) != nil || event.Test == "" {
			continue
		}
		t := test{strings.TrimPrefix(event.Package, module), event.Test}
		switch event.Action {
		case "run":
			r[t] = failed // unless it ends: a panic or a timeout leaves no further event
			continue
		case "output":
			isLeft[t] = isLeft[t] || strings.Contains(event.Output, testtier.LeftToPrerelease)
			continue
		case "fail":
			r[t] = failed
		case "skip":
			r[t] = skipped
			if isLeft[t] {
				r[t] = leftToPrerelease
			}
		case "pass":
			r[t] = passed
			if o, hasSubtests := ofSubtests[t]; hasSubtests {
				r[t] = o // go test says "pass" even if every subtest was skipped
			}
		default:
			continue
		}
		for _, ancestor := range t.ancestors() {
			ofSubtests[ancestor] = max(ofSubtests[ancestor], r[t])
		}
	}
	return r
}

// printCounts counts the top-level Go tests.
func (r results) printCounts(out io.Writer) {
	count := map[outcome]int{}
	for t, o := range r {
		if !t.isScript() && len(t.ancestors()) == 0 {
			count[o]++
		}
	}
	fmt.Fprintln(out, "\nWithout subtests (docs/development/testing.md says what runs the skipped tests):")
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n",
		count[passed], count[failed], count[skipped]+count[leftToPrerelease])
}

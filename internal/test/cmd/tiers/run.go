package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

// owed returns the names of the tests that CI has yet to run, by package. Of a test that has passed in part, only the
// skipped subtests are owed.
func owed(known results, promised []test) map[string][]string {
	isPromised := func(t test) bool { return slices.Contains(promised, t) }
	missing := map[test]bool{}
	for t, o := range known {
		isPartOfAPromise := o == leftToPrerelease && slices.ContainsFunc(t.ancestors(), isPromised)
		missing[t] = o == skipped || isPartOfAPromise
	}
	for _, t := range promised {
		missing[t] = known[t] != passed && !t.isScript()
	}
	isMissing := func(t test) bool { return missing[t] }
	names := map[string][]string{}
	for t := range missing {
		if isMissing(t) && !slices.ContainsFunc(t.ancestors(), isMissing) {
			names[t.path] = append(names[t.path], t.name)
		}
	}
	return names
}

// runPattern returns the value of -run that selects exactly these tests.
func runPattern(names []string) string {
	var patterns []string
	for _, name := range names {
		levels := strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^")
		patterns = append(patterns, "^"+levels+"$")
	}
	return strings.Join(patterns, "|")
}

// run runs command once for each package, because packages have tests of the same name.
func run(o options, names map[string][]string, command []string, out io.Writer) error {
	var group errgroup.Group
	group.SetLimit(o.parallel)
	var writing sync.Mutex
	for _, pkg := range slices.Sorted(maps.Keys(names)) {
		if !o.packages.MatchString(pkg) {
			continue
		}
		group.Go(func() error {
			cmd := exec.Command(command[0], command[1:]...)
			cmd.Args = append(cmd.Args, "-run", runPattern(names[pkg]), "./"+pkg)
			cmd.Stderr = os.Stderr
			events, runErr := cmd.Output()
			writing.Lock()
			defer writing.Unlock()
			_, writeErr := out.Write(events)
			if err := errors.Join(runErr, writeErr); err != nil {
				return fmt.Errorf("test %s: %w", pkg, err)
			}
			return nil
		})
	}
	return group.Wait()
}

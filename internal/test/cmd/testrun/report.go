//go:build linux || darwin

package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/test/testtier"
)

const otherTargets = `
%d more tests, and these suites, are left to other targets (docs/development/testing.md):
  make test-extended  the other tests of the binaries, and more repetitions
  make test-macos     on Linux, the code that a Mac runs
  make test-full      slow tests, those that need another program or build, and loops at full size
  make test-race      the race detector
  make test-cluster   clustered brokers
  make test-wine      weida for Windows
  make clients        the clients in other languages
  make test-all       make test and all of these
  make test-system    real servers and failing disks; needs root
  make test-releases  deliveries and examples, compared with earlier releases; needs root
`

// An event is a line from go test -json. Test is empty if it is about the whole package.
type event struct{ Action, Package, Test, Output string }

// A report counts tests. Subtests count as parts of their test.
type report struct {
	out    io.Writer
	output map[string]map[string][]string // by package and test, until that passes or is skipped

	packages, passed, leftOut int
	failed, skipped           []string
}

func newReport(out io.Writer) *report {
	return &report{out: out, output: map[string]map[string][]string{}}
}

func (r *report) read(events io.Reader) error {
	lines := bufio.NewReader(events)
	for {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			fmt.Fprintf(r.out, "%s", line)
			continue
		}
		r.add(e)
	}
}

func (r *report) add(e event) {
	e.Package = strings.TrimPrefix(e.Package, "github.com/weir-agent/weir/")
	if r.output[e.Package] == nil {
		r.output[e.Package] = map[string][]string{}
	}
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "output":
		if !strings.HasPrefix(e.Output, "=== ") {
			r.output[e.Package][e.Test] = append(r.output[e.Package][e.Test], e.Output)
		}
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(e)
		} else {
			r.endTest(e)
		}
	}
}

func (r *report) endTest(e event) {
	if e.Action == "fail" {
		return // its package prints the output
	}
	output := strings.Join(r.output[e.Package][e.Test], "")
	delete(r.output[e.Package], e.Test)
	switch {
	case strings.Contains(e.Test, "/"):
	case e.Action == "pass":
		r.passed++
	case strings.Contains(output, testtier.LeftOut):
		r.leftOut++
	default:
		firstLine, _, _ := strings.Cut(output, "\n")
		_, reason, _ := strings.Cut(firstLine, ": ") // after the file and line
		r.skipped = append(r.skipped, e.Package+" "+e.Test+": "+reason)
	}
}

func (r *report) endPackage(e event) {
	tests := r.output[e.Package]
	own := tests[""]
	delete(tests, "")
	switch e.Action {
	case "pass":
		r.packages++
		fmt.Fprint(r.out, own[len(own)-1])
	case "fail":
		r.packages++
		names := slices.Sorted(maps.Keys(tests)) // they failed, or a panic or the timeout ended them
		for _, name := range names {
			fmt.Fprint(r.out, strings.Join(tests[name], ""))
		}
		fmt.Fprint(r.out, strings.Join(own, ""))
		r.failed = append(r.failed, fmt.Sprintf("%s %.200s", e.Package, strings.Join(names, " ")))
	}
}

func (r *report) summarize(ok bool) {
	if len(r.skipped) > 0 {
		slices.Sort(r.skipped)
		fmt.Fprintf(r.out, "\nSkipped:\n  %s\n", strings.Join(r.skipped, "\n  "))
	}
	fmt.Fprintf(r.out, otherTargets, r.leftOut)
	if ok {
		fmt.Fprintf(r.out, "\nPASS: %d tests in %d packages\n", r.passed, r.packages)
		return
	}
	fmt.Fprintf(r.out, "\nFAIL: %d of %d packages\n  %s\n", len(r.failed), r.packages, strings.Join(r.failed, "\n  "))
}

//go:build linux || darwin

package main

import (
	"strings"
	"testing"
)

func TestReportShowsFailuresAndWhatWasLeftOut(t *testing.T) {
	var out strings.Builder
	r := newReport(&out)
	for _, e := range []event{
		{"output", "a", "TestGood", "chatter\n"},
		{"pass", "a", "TestGood", ""},
		{"output", "a", "TestLong", "a_test.go:1: left out by -short\n"},
		{"skip", "a", "TestLong", ""},
		{"output", "a", "TestOwner", "a_test.go:2: needs root\n"},
		{"skip", "a", "TestOwner", ""},
		{"output", "a", "", "ok a\n"},
		{"pass", "a", "", ""},
		{"output", "b", "TestBad", "got 1, want 2\n"},
		{"fail", "b", "TestBad", ""},
		{"output", "b", "TestHung", "panic: test timed out\n"},
		{"fail", "b", "", ""},
		{"build-output", "", "", "c.go:1: syntax error\n"},
		{"fail", "c", "", ""},
	} {
		r.add(e)
	}
	r.summarize(false)
	for _, want := range []string{
		"ok a", "\n1 more tests", "a TestOwner: needs root", "got 1, want 2", "timed out", "syntax error",
		"FAIL: 2 of 3 packages\n  b TestBad TestHung\n  c",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in:\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), "chatter") {
		t.Error("the output of a test that passed is shown")
	}
}

func TestRunFailsIfTheTestsDo(t *testing.T) {
	if err := run([]string{"sh", "-c", "exit 1"}); err == nil {
		t.Error("no error")
	}
}

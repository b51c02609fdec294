package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

type verdict string

const (
	failed   verdict = "failed"
	hung     verdict = "hung"
	survived verdict = "SURVIVED"
)

const (
	quickTest = 150 * time.Millisecond // tests up to this long run first

	// Tests hang if they take hangFactor times as long as without the bug, and hangMargin more.
	hangFactor = 4
	hangMargin = 30 * time.Second
)

var (
	passLine    = regexp.MustCompile(`(?m)^--- PASS: (\S+) \((\S+)\)`)
	failureLine = regexp.MustCompile(`--- FAIL: \S+|running tests:\s+\S+ \S+|(?:panic: [^t]|fatal error).*`)
)

// A stage is a part of a package's tests.
type stage struct {
	selection string // a flag of the test program
	timeout   time.Duration
}

// A tester runs the short tests of packages, one process at a time.
type tester struct {
	scratch string
	stages  map[string][]stage // by package
}

// try returns what the tests make of a bug, and which one noticed it.
func (t *tester) try(b bug) (v verdict, by string, err error) {
	overlay, err := t.writeOverlay(b)
	if err != nil {
		return "", "", err
	}
	for _, suite := range b.suites {
		stages, err := t.plan(suite)
		if err != nil {
			return "", "", err
		}
		if err := t.build(suite, overlay); err != nil {
			return "", "", err
		}
		for _, s := range stages {
			out, err := t.run(suite, s.selection, "-test.timeout="+s.timeout.String())
			if err == nil {
				continue
			}
			by = strings.Join(strings.Fields(failureLine.FindString(out)), " ")
			if strings.Contains(out, "panic: test timed out") {
				return hung, by, nil
			}
			return failed, by, nil
		}
	}
	return survived, "", nil
}

// plan runs a package's tests once without a bug, and splits them into the quick ones and the rest.
func (t *tester) plan(suite string) ([]stage, error) {
	if stages, ok := t.stages[suite]; ok {
		return stages, nil
	}
	if err := t.build(suite, ""); err != nil {
		return nil, err
	}
	began := time.Now()
	out, err := t.run(suite, "-test.v", "-test.timeout=30m")
	if err != nil {
		return nil, fmt.Errorf("the tests of %s fail without a bug: %w\n%s", suite, err, out)
	}
	var quick []string
	for _, pass := range passLine.FindAllStringSubmatch(out, -1) {
		took, err := time.ParseDuration(pass[2])
		hasParallelParts := strings.Contains(out, "=== PAUSE "+pass[1]+"/") // their time is not counted
		hasSkippedParts := strings.Contains(out, "--- SKIP: "+pass[1]+"/")  // naming the test would run them
		if err == nil && took <= quickTest && !hasParallelParts && !hasSkippedParts {
			quick = append(quick, pass[1])
		}
	}
	pattern := "^(" + strings.Join(quick, "|") + ")$"
	t.stages[suite] = []stage{
		{"-test.run=" + pattern, time.Duration(len(quick))*quickTest + hangMargin},
		{"-test.skip=" + pattern, hangFactor*time.Since(began) + hangMargin},
	}
	return t.stages[suite], nil
}

func (t *tester) writeOverlay(b bug) (string, error) {
	source := filepath.Join(t.scratch, "bug.go")
	overlay := filepath.Join(t.scratch, "overlay.json")
	text, _ := json.Marshal(map[string]any{"Replace": map[string]string{b.file: source}}) // cannot fail
	return overlay, errors.Join(os.WriteFile(source, []byte(b.source), 0o600), os.WriteFile(overlay, text, 0o600))
}

func (t *tester) program() string { return filepath.Join(t.scratch, "tests") }

func (t *tester) build(suite, overlay string) error {
	dir, _, _ := strings.Cut(suite, " ")
	_, err := goCommand("test", "-c", "-vet=off", "-ldflags=-s", "-overlay="+overlay, "-o", t.program(), "./"+dir)
	return err
}

func (t *tester) run(suite string, flags ...string) (string, error) {
	// A bug can allocate without end, so the tests get 4 GiB.
	cmd := exec.Command("sh", "-c", `ulimit -d 4194304; exec "$@"`, "sh", t.program(), "-test.short", "-test.failfast")
	dir, tests, _ := strings.Cut(suite, " ")
	cmd.Args = append(cmd.Args, "-test.run="+tests) // a later flag narrows it
	cmd.Args = append(cmd.Args, flags...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "TMPDIR="+t.scratch, "RAPID_NOFAILFILE=true")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func goCommand(args ...string) (string, error) {
	out, err := exec.Command("go", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, out)
	}
	return string(out), nil
}

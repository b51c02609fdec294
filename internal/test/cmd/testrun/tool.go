//go:build linux || darwin

package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// toolArgument comes before the command of a build tool that go test wants to run.
const toolArgument = "tool"

// runTool replaces this process with the tool.
func runTool(command []string) error {
	program, err := exec.LookPath(command[0])
	if err != nil {
		return err
	}
	// As in the Makefile's BUILD. Setting these for go test would pass them on to the tests.
	if err := errors.Join(os.Setenv("GOGC", "off"), os.Setenv("GOMEMLIMIT", "1GiB")); err != nil {
		return err
	}
	return syscall.Exec(program, withoutInliningInTests(command), os.Environ())
}

// withoutInliningInTests saves a third of the time that compiling a package with its tests takes. -gcflags cannot
// say this: it would also apply to the package itself, which the tests share with bin/weir.
func withoutInliningInTests(command []string) []string {
	isTestFile := func(argument string) bool { return strings.HasSuffix(argument, "_test.go") }
	if filepath.Base(command[0]) != "compile" || !slices.ContainsFunc(command, isTestFile) {
		return command
	}
	return slices.Concat(command[:1], []string{"-l"}, command[1:])
}

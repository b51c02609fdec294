//go:build linux || darwin

// Testrun is the program behind make test. Its arguments are a go test -json command. It runs that,
// prints the output of the tests that fail, and ends with a summary.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/weir-agent/weir/internal/ownership"
	_ "github.com/weir-agent/weir/internal/test/shorttemp"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(1)
	}
}

func run(command []string) error {
	if len(command) < 2 {
		return errors.New("usage: testrun go test -json PACKAGE")
	}
	if err := keepDirectoriesPrivate(); err != nil {
		return err
	}
	flags := []string{
		fmt.Sprintf("-p=%d", runtime.GOMAXPROCS(0)+2), // many tests wait for a disk or a timer
	}
	cmd := exec.Command(command[0], slices.Insert(command[1:], 1, flags...)...)
	cmd.Env = environment()
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r := newReport(os.Stdout)
	err = errors.Join(r.read(events), cmd.Wait())
	r.summarize(err == nil)
	return err
}

// keepDirectoriesPrivate narrows the umask if it lets other users write, as 002 does for a user whose
// group is shared. weir would rightly refuse the tests' directories.
func keepDirectoriesPrivate() error {
	probe, err := os.MkdirTemp("", "weir")
	if err != nil {
		return err
	}
	defer os.RemoveAll(probe)
	if err := os.Mkdir(probe+"/new", 0o777); err != nil {
		return err
	}
	if ownership.CheckFolder(probe+"/new", false) != nil {
		syscall.Umask(0o022)
	}
	return nil
}

// environment returns the variables of the tests, without the settings of the user's own daemons.
func environment() []string {
	var env []string
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "WEIR_") && !strings.HasPrefix(variable, "WEIDA_") {
			env = append(env, variable)
		}
	}
	return env
}

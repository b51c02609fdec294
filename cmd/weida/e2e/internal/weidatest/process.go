// Package weidatest starts weida and its brokers for the end-to-end tests.
package weidatest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/transporttest"
)

// Binary returns the weida under test: $WEIDA_BINARY, or one built with the tags of the test.
func Binary(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("WEIDA_BINARY"); path != "" {
		return path
	}
	return launchtest.Build(t, "cmd/weida", "-tags="+BuildTags)
}

// RunTests is the TestMain of each package. It keeps the tests away from the user's own identity.
func RunTests(m *testing.M) {
	dir, err := os.MkdirTemp("", "weida-test-")
	if err == nil {
		// All commands share one identity unless a test overrides it.
		err = os.Setenv("WEIDA_IDENTITY", filepath.Join(dir, "identity"))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

// TestTimeout is far longer than any step should take.
const TestTimeout = launch.Timeout

// Result is the output and exit status of a command.
type Result struct {
	Out, Err string
	Code     int
}

// Run runs a command to completion.
func Run(t *testing.T, in io.Reader, args ...string) Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), TestTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, Binary(t), args...)
	var out, errOut bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, &out, &errOut
	return Result{Code: code(t, cmd.Run()), Out: out.String(), Err: errOut.String()}
}

// code returns the exit status. It fails the test if the process did not exit normally.
func code(t *testing.T, err error) int {
	t.Helper()
	if err == nil {
		return 0
	}
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || !exit.Exited() {
		t.Fatalf("the process did not exit normally: %v", err)
	}
	return exit.ExitCode()
}

// Want checks the exit status, stdout, and a substring of stderr.
func (r Result) Want(t *testing.T, code int, out, errPart string) {
	t.Helper()
	if r.Code != code || r.Out != out || !strings.Contains(r.Err, errPart) {
		t.Errorf("got status %d, output %.200q, error %.500q\nwant %d, %.200q, %q", r.Code, r.Out, r.Err, code, out,
			errPart)
	}
}

// Process is a running command.
type Process struct {
	*launchtest.Process
	t *testing.T
}

func Contains(part string) func(string) bool {
	return func(s string) bool { return strings.Contains(s, part) }
}

// Start starts a command, which is killed at the end of the test.
func Start(t *testing.T, in io.Reader, out io.Writer, args ...string) *Process {
	t.Helper()
	return StartCommand(t, in, out, exec.Command(Binary(t), args...))
}

func StartCommand(t *testing.T, in io.Reader, out io.Writer, cmd *exec.Cmd) *Process {
	t.Helper()
	cmd.Stdin, cmd.Stdout = in, out
	return &Process{launchtest.Start(t, cmd), t}
}

// InputPipe returns a pipe for a command's standard input.
func InputPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = r.Close()
		_ = w.Close() // may be closed already
	})
	return r, w
}

// Serve starts `weida serve` and returns the address that it prints.
func Serve(t *testing.T, in io.Reader, args ...string) (*Process, string) {
	t.Helper()
	p := Start(t, in, nil, append([]string{"serve"}, args...)...)
	line := p.AwaitLine(p.Log, "serving ")
	if pipe, ok := strings.CutPrefix(line, "weida+pipe://"); ok {
		name, _, _ := strings.Cut(pipe, "/")
		transporttest.TouchPipe(name)
	}
	return p, line
}

// Wait waits for the process to exit.
func (p *Process) Wait() Result {
	p.t.Helper()
	p.AwaitExit()
	return Result{Code: code(p.t, p.Process.Wait()), Out: p.Out.String(), Err: p.Log.String()}
}

// Stop sends SIGTERM and waits for the process to exit.
func (p *Process) Stop() Result {
	p.t.Helper()
	p.Signal(syscall.SIGTERM)
	return p.Wait()
}

func Succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

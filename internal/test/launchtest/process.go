// Package launchtest builds programs for tests and runs them with package launch. A process that
// misbehaves fails the test, and none outlives it.
package launchtest

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
)

// Missing skips the test if err reports a missing prerequisite. With CI=true it fails the test.
func Missing(t testing.TB, err error) {
	t.Helper()
	switch {
	case err == nil:
	case os.Getenv("CI") == "true":
		t.Fatalf("missing: %v", err)
	default:
		t.Skipf("left out: %v", err)
	}
}

// Until polls until ok returns true. It fails the test after launch.Timeout.
func Until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	poll, late := time.NewTicker(launch.Poll), time.After(launch.Timeout)
	defer poll.Stop()
	for !ok() {
		select {
		case <-poll.C:
		case <-late:
			t.Fatalf("hang: still waiting for %s after %v", what, launch.Timeout)
		}
	}
}

// Process is a process that belongs to a test. Its methods fail the test instead of returning an
// error.
type Process struct {
	*launch.Process
	t testing.TB
}

// Start is like [launch.Start]. The process inherits no ignored SIGHUP or SIGINT, and is killed when the test ends.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	restore := catchIgnoredSignals()
	p, err := launch.Start(cmd)
	restore()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.End(os.Kill) })
	return &Process{p, t}
}

func (p *Process) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// Await waits until ready returns true. The process must not exit before.
func (p *Process) Await(what string, ready func() bool) {
	p.t.Helper()
	p.must(p.Process.Await(what, launch.Poll, launch.Timeout, ready))
}

// AwaitText waits until the text of output, which is Out or Log, satisfies ok, and returns it.
func (p *Process) AwaitText(output fmt.Stringer, ok func(string) bool) (text string) {
	p.t.Helper()
	err := p.Process.Await("output", launch.Poll, launch.Timeout, func() bool {
		text = output.String()
		return ok(text)
	})
	if err != nil {
		p.t.Fatalf("%v\ngot %.500q", err, text)
	}
	return text
}

// AwaitLine is like [launch.Process.AwaitLine].
func (p *Process) AwaitLine(output fmt.Stringer, prefix string) string {
	p.t.Helper()
	rest, err := p.Process.AwaitLine(output, prefix)
	p.must(err)
	return rest
}

// Signal sends the process a signal.
func (p *Process) Signal(s os.Signal) {
	p.t.Helper()
	p.must(p.Process.Signal(s))
}

// Kill is like [launch.Process.Kill].
func (p *Process) Kill() {
	p.t.Helper()
	p.must(p.Process.Kill())
}

// Stop sends SIGTERM to the running process and returns its exit status.
func (p *Process) Stop() int {
	p.t.Helper()
	p.Signal(syscall.SIGTERM)
	return p.AwaitExit()
}

// AwaitExit waits for the process to exit and returns its status.
func (p *Process) AwaitExit() int {
	p.t.Helper()
	if err := p.Process.AwaitExit(); err != nil {
		p.failHung(err)
	}
	return p.End(os.Kill)
}

// failHung fails the test with the goroutine dump of a hung process.
func (p *Process) failHung(cause error) {
	p.t.Helper()
	_ = p.Process.Signal(syscall.SIGQUIT) // it may have exited by now
	_ = p.Process.AwaitExit()             // it cannot exit while it waits for a disk inside the kernel
	p.t.Fatalf("%.2000v\n%.20000s", cause, p.Log)
}

// Package launch starts, watches and ends the daemons of tests, benchmarks and the demo. Tests use
// it through package launchtest, which also builds the programs.
package launch

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Timeout is how long a process may take to get ready or to exit before it counts as hung.
const Timeout = 2 * time.Minute

// Poll is the usual pause between two looks at another process. It leaves that process the CPU.
const Poll = 5 * time.Millisecond

// ErrExited is the cause of a wait that failed because the process exited.
var ErrExited = errors.New("exited")

// Buffer collects the output of a process. It is safe for concurrent use.
type Buffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Process is one run of a program. Its methods are safe for concurrent use.
type Process struct {
	// Out and Log hold the standard output and the standard error, unless those were sent elsewhere.
	Out, Log fmt.Stringer

	cmd    *exec.Cmd
	exited chan struct{}
	err    error // of cmd.Wait; valid once exited is closed
}

// Start starts cmd. It collects in memory each output that cmd has no writer for.
func Start(cmd *exec.Cmd) (*Process, error) {
	out, log := new(Buffer), new(Buffer)
	if cmd.Stdout == nil {
		cmd.Stdout = out
	}
	if cmd.Stderr == nil {
		cmd.Stderr = log
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Args[0], err)
	}
	p := &Process{Out: out, Log: log, cmd: cmd, exited: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// StartLogged starts cmd and appends both of its outputs to a file; Log returns this run's part.
// It suits a server whose children outlive it: they would hold a pipe open, and so delay Wait.
func StartLogged(cmd *exec.Cmd, path string) (*Process, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer file.Close() // the child has its own descriptor
	from, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	cmd.Stdout, cmd.Stderr = file, file
	p, err := Start(cmd)
	if err == nil {
		p.Log = fileTail{path, from}
	}
	return p, err
}

// fileTail is the content of a file from an offset on.
type fileTail struct {
	path string
	from int64
}

func (f fileTail) String() string {
	text, err := os.ReadFile(f.path)
	if err != nil {
		return err.Error()
	}
	return string(text[min(f.from, int64(len(text))):])
}

func (p *Process) name() string { return filepath.Base(p.cmd.Path) }

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Exited returns a channel that is closed once the process has exited and its output is complete.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Wait waits for the process to exit. The error is that of [exec.Cmd.Wait].
func (p *Process) Wait() error {
	<-p.exited
	return p.err
}

// Signal sends the process a signal. It fails if the process has exited.
func (p *Process) Signal(s os.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil {
		return fmt.Errorf("signal %s: %w\n%s", p.name(), err, p.Log)
	}
	return nil
}

// Await calls ready at every interval until it returns true. It fails after limit, and with
// ErrExited if the process exits first. The error names what was awaited and has the log.
func (p *Process) Await(what string, interval, limit time.Duration, ready func() bool) error {
	poll, late := time.NewTicker(interval), time.After(limit)
	defer poll.Stop()
	for !ready() {
		select {
		case <-poll.C:
		case <-p.exited:
			if ready() { // its last output may be what was awaited
				return nil
			}
			return fmt.Errorf("waiting for %s: %s %w (%v)\n%s", what, p.name(), ErrExited, p.cmd.ProcessState, p.Log)
		case <-late:
			return fmt.Errorf("waiting for %s: %s hangs: nothing after %v\n%s", what, p.name(), limit, p.Log)
		}
	}
	return nil
}

// AwaitLine waits until output, which is Out or Log, has a whole line with prefix in it. It returns
// the rest of that line.
func (p *Process) AwaitLine(output fmt.Stringer, prefix string) (rest string, err error) {
	err = p.Await(fmt.Sprintf("a line with %q", prefix), Poll, Timeout, func() (whole bool) {
		_, after, _ := strings.Cut(output.String(), prefix)
		rest, _, whole = strings.Cut(after, "\n")
		return whole
	})
	return rest, err
}

// End sends a signal, unless the process has exited, and waits for the exit. It returns the exit
// status, which is -1 if a signal ended the process.
func (p *Process) End(s os.Signal) int {
	_ = p.cmd.Process.Signal(s) // fails only if it has exited
	<-p.exited
	return p.cmd.ProcessState.ExitCode()
}

// Kill sends SIGKILL and waits for the exit. It fails if the process had ended by itself, so that a
// crash does not pass for a kill.
func (p *Process) Kill() error {
	if err := p.Signal(os.Kill); err != nil {
		return err
	}
	<-p.exited
	status, _ := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	if status.Signal() != syscall.SIGKILL && runtime.GOOS != "windows" { // Windows does not report the cause
		return fmt.Errorf("kill %s: it had %w (%v)\n%s", p.name(), ErrExited, p.cmd.ProcessState, p.Log)
	}
	return nil
}

// Stop sends SIGTERM and waits for the exit. It fails unless the exit status is 0, and kills a
// process that hangs.
func (p *Process) Stop() error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if err := p.AwaitExit(); err != nil {
		return errors.Join(err, p.Kill())
	}
	if p.err != nil {
		return fmt.Errorf("stop %s: %w\n%s", p.name(), p.err, p.Log)
	}
	return nil
}

// AwaitExit waits up to Timeout for the process to exit, with whatever status.
func (p *Process) AwaitExit() error {
	select {
	case <-p.exited:
		return nil
	case <-time.After(Timeout):
		return fmt.Errorf("%s hangs: it has not exited after %v", p.name(), Timeout)
	}
}

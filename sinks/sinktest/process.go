package sinktest

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// WaitTimeout is how long a test waits for a server before it fails. It is generous, because
// servers start slowly on a busy machine.
const WaitTimeout = 5 * time.Minute

// Process is a server subprocess that can be killed and restarted. One instance runs at a time.
type Process struct {
	// Command returns the command that starts the server.
	Command func() *exec.Cmd
	// Log is the file to which its stdout and stderr are appended.
	Log string
	// Ready reports whether the server is ready.
	Ready func() bool
	// RestartOn, if not empty, is log text that marks a temporary startup failure. If the server exits
	// with it, AwaitReady restarts the server.
	RestartOn string
	// StopSignal is the signal sent by Stop and at the end of the test; default SIGKILL.
	StopSignal syscall.Signal

	t        testing.TB
	cmd      *exec.Cmd
	logStart int64         // where the current run begins in Log
	exited   chan struct{} // closed when cmd.Wait returns
}

// Start starts the server and waits until it is ready. It is stopped when the test ends.
func (p *Process) Start(t testing.TB) {
	t.Helper()
	p.t = t
	if p.StopSignal == 0 {
		p.StopSignal = syscall.SIGKILL
	}
	t.Cleanup(func() {
		if p.cmd != nil {
			p.Stop()
		}
	})
	p.Restart()
}

// Run starts the server without waiting for it to be ready.
func (p *Process) Run() {
	p.t.Helper()
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		p.t.Fatal(err)
	}
	defer log.Close()
	if p.logStart, err = log.Seek(0, io.SeekEnd); err != nil {
		p.t.Fatal(err)
	}
	cmd, exited := p.Command(), make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	go func() {
		_ = cmd.Wait() // being killed by a signal is expected
		close(exited)
	}()
	p.cmd, p.exited = cmd, exited
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	p.t.Helper()
	if err := p.cmd.Process.Kill(); err != nil {
		p.t.Fatal(err)
	}
	<-p.exited
}

// Stop sends StopSignal, as a service manager would, and waits for the process to exit. It is
// safe to call if the process has already exited.
func (p *Process) Stop() {
	_ = p.cmd.Process.Signal(p.StopSignal)
	<-p.exited
}

// Restart starts a stopped server and waits until it is ready.
func (p *Process) Restart() {
	p.t.Helper()
	p.Run()
	p.AwaitReady()
}

// AwaitReady waits until Ready returns true. It fails the test after WaitTimeout.
func (p *Process) AwaitReady() {
	p.t.Helper()
	poll := time.NewTicker(25 * time.Millisecond) // faster polling would take CPU from the starting server
	defer poll.Stop()
	deadline := time.Now().Add(WaitTimeout)
	for ; p.t.Context().Err() == nil; <-poll.C {
		if p.Ready() {
			return
		}
		if time.Now().After(deadline) {
			log, _ := os.ReadFile(p.Log) // best effort
			p.t.Fatalf("%s is not ready after %v:\n%s", filepath.Base(p.cmd.Path), WaitTimeout, log)
		}
		select {
		case <-p.exited:
			log, _ := os.ReadFile(p.Log) // best effort
			if p.RestartOn == "" || !strings.Contains(string(log[min(p.logStart, int64(len(log))):]), p.RestartOn) {
				p.t.Fatalf("%s exited:\n%s", filepath.Base(p.cmd.Path), log)
			}
			p.Run()
		default:
		}
	}
	p.t.Fatal(p.t.Context().Err())
}

// Listens reports whether a TCP address accepts connections.
func Listens(address string) bool {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

// Program looks up a program in PATH and calls SkipMissing if it is missing.
func Program(t testing.TB, name, install string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		SkipMissing(t, name, install)
	}
	return path
}

// SkipMissing skips the test because server is missing; install explains how to get it. With CI=true
// it fails the test instead.
func SkipMissing(t testing.TB, server, install string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatal("missing: " + server)
	}
	t.Skipf("left out: %s is missing (%s)", server, install)
}

// File writes text to a temporary file with mode 0600 and returns its path.
func File(t testing.TB, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	WriteFile(t, path, text)
	return path
}

// WriteFile writes text to path with mode 0600.
func WriteFile(t testing.TB, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

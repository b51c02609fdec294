//go:build linux || darwin || freebsd

// Package listeners collects the evidence that senders can connect.
//
// A listener that nobody can reach looks exactly like one that nobody uses. So a Listener notes the outcome of each
// accept, and checks that its socket's file is in place. A stages.Watch decides when a fault has lasted too long.
package listeners

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/system/unixsocket"
)

// retriedWithin is more than any of our accept loops pauses after a failure. An older failure is over: the next accept
// is waiting for a sender.
const retriedWithin = 2 * time.Second

// Listener is a net.Listener that can be watched. It is safe for concurrent use.
type Listener struct {
	// Service is the name of the program's unit, for the remedies in Work. Set it before the first call of Work.
	Service string

	addr    net.Addr
	current atomic.Pointer[net.Listener]

	accepted  atomic.Uint64
	failure   atomic.Pointer[failure] // of the last accept, or nil
	checks    stages.Counter          // of the socket's file
	misplaced atomic.Pointer[error]   // why the file could not be restored, or nil

	mu     sync.Mutex // held while current is checked, replaced or closed
	closed atomic.Bool
}

type failure struct {
	err error
	at  time.Time
}

// New takes over l.
func New(l net.Listener) *Listener {
	watched := &Listener{Service: "weir", addr: l.Addr()}
	watched.current.Store(&l)
	return watched
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.addr }

// Accept implements net.Listener. It goes on with the new socket after Restore.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		from := l.current.Load()
		conn, err := (*from).Accept()
		switch {
		case err == nil:
			l.accepted.Add(1)
			l.failure.Store(nil)
			return conn, nil
		case l.current.Load() == from:
			l.failure.Store(&failure{err: err, at: time.Now()})
			return nil, err
		}
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed.Store(true)
	return (*l.current.Load()).Close()
}

// Tend calls Restore on each beat until ctx is done. It returns at once for a listener without a file.
func (l *Listener) Tend(ctx context.Context, log *slog.Logger) {
	if _, hasFile := (*l.current.Load()).(*unixsocket.Socket); !hasFile {
		return
	}
	for beat.Sleep(ctx, beat.Delay(0)) {
		if l.Restore() {
			log.Warn("a socket's file was removed or replaced; created it again", "socket", l.addr.String())
		}
	}
}

// Restore binds the socket again if its file is gone or replaced, and reports whether it has done so. Open connections
// are not affected. If it cannot bind safely, Work gives the reason.
func (l *Listener) Restore() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checks.Begin()
	defer l.checks.End()
	old, hasFile := (*l.current.Load()).(*unixsocket.Socket)
	if !hasFile || l.closed.Load() || old.IsReachable() {
		l.misplaced.Store(nil)
		return false
	}
	next, err := old.Rebind()
	if err != nil {
		l.misplaced.Store(&err)
		return false
	}
	l.current.Store(new(net.Listener(next)))
	l.misplaced.Store(nil)
	_ = old.Close() // it has neither a file nor a lock
	return true
}

// Work waits while senders cannot connect. Its subject says why, and what to do.
func (l *Listener) Work() stages.Work {
	if l.closed.Load() {
		return stages.Work{}
	}
	if err := l.misplaced.Load(); err != nil {
		return stages.Work{Waiting: true, Subject: l.explainMisplaced(*err)}
	}
	if last := l.failure.Load(); last != nil && time.Since(last.at) < retriedWithin {
		return stages.Work{Waiting: true, Finished: l.accepted.Load(), Subject: l.explainFailure(last.err)}
	}
	work := l.checks.Work()
	if work.Waiting {
		work.Subject = fmt.Sprintf("A call for %s has not returned. Check that mount and its server", l.addr)
	}
	return work
}

func (l *Listener) explainMisplaced(err error) string {
	fact := fmt.Sprintf("The file %s was removed or replaced", l.addr)
	if errors.Is(err, unixsocket.ErrPassed) {
		return fact + ", and it belongs to systemd. Restart the socket's unit together with the service, as in: " +
			fmt.Sprintf("systemctl restart %s.socket %[1]s.service", l.Service)
	}
	return fmt.Sprintf("%s, and cannot be created again: %v. Restore its directory or clear that path, or restart %s",
		fact, err, l.Service)
}

func (l *Listener) explainFailure(err error) string {
	remedy := "Check the kernel's log, or restart " + l.Service
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		remedy = "Raise the limit on open files (LimitNOFILE, ulimit -n or fs.file-max)"
	}
	return fmt.Sprintf("Each accept fails: %v. %s", err, remedy)
}

//go:build servers && linux

package zmq

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func (f *foreign) Close() error { return f.call(nil, "close") }
func (f *foreign) resume()      { must(f.t, f.process.Signal(syscall.SIGCONT)) }
func (f *foreign) freeze()      { f.signal(syscall.SIGSTOP, unix.WSTOPPED) }
func (f *foreign) kill()        { f.signal(syscall.SIGKILL, unix.WEXITED) }

// signal returns once the process has reached a state.
func (f *foreign) signal(signal os.Signal, state int) {
	must(f.t, f.process.Signal(signal))
	must(f.t, unix.Waitid(unix.P_PID, f.process.Pid, new(unix.Siginfo), state|unix.WNOWAIT, nil))
}

func actorsOf(t *testing.T, l library) func(role) actor {
	return func(r role) actor { return l(t, r).(actor) }
}

// endangersPeer reports whether the peer needs its own process. libzmq can fail an assertion if a connection with
// heartbeats ends while its receive queue is full.
func (s *stage) endangersPeer(e ending) bool {
	fillsQueue := strings.HasPrefix(e.name, "slow") || e.name == "receiver closes first"
	return e.needsProcess || fillsQueue && s.hasHeartbeats && s.transport != "inproc"
}

// The peer is libzmq, except in process, where it must be of the same library.
func TestLibzmqEndings(t *testing.T) {
	python := findPyzmq(t)
	shared := startPyzmq(t, python)
	eachEnding(t, endings(), func(s *stage, e ending) {
		if s.endangersPeer(e) {
			s.newPeer = actorsOf(s.t, startPyzmq(s.t, python))
		} else if s.transport != "inproc" {
			s.newPeer = actorsOf(s.t, shared)
		}
		s.want(e, e.ours)
	})
}

// This checks what docs/weida/zeromq.md says of libzmq.
func TestLibzmqInOurPlace(t *testing.T) {
	python := findPyzmq(t)
	shared := startPyzmq(t, python)
	eachEnding(t, endings(), func(s *stage, e ending) {
		s.newSubject = actorsOf(s.t, shared)
		s.newPeer = s.newSubject
		if s.endangersPeer(e) {
			s.newPeer = actorsOf(s.t, startPyzmq(s.t, python))
		}
		senderLeavesEarly := e.name == "slow receiver" || e.name == "sender closes first" || e.name == "frozen and resumed"
		losesTail := s.transport == "ipc" || s.transport == "tcp" && s.hasHeartbeats
		switch {
		case senderLeavesEarly && losesTail:
			s.newSubject = actorsOf(s.t, startPyzmq(s.t, python)) // it may fail an assertion
			s.want(e, silent, arrive)
		case strings.HasSuffix(e.name, "restarts") && s.transport == "inproc":
			s.want(e, silent, reported) // it never reconnects, so a send is dropped or times out
		default:
			s.want(e, e.libzmq)
		}
	})
}

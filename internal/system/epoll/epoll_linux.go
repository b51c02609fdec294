package epoll

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Forever is the timeout of a Wait that has none.
const Forever = -time.Millisecond

// Set is a set of descriptors. One goroutine calls Wait, and any may call the other methods until Close.
type Set struct {
	fd     int
	wakeFD int // an eventfd in the set
	events []unix.EpollEvent
	ready  []int
}

// Open returns an empty set, whose Wait returns up to maxReady descriptors.
func Open(maxReady int) (*Set, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	wakeFD, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	s := &Set{fd: fd, wakeFD: wakeFD, events: make([]unix.EpollEvent, maxReady)}
	if err := s.Add(wakeFD); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Add makes Wait return fd for as long as it is readable.
func (s *Set) Add(fd int) error {
	return unix.EpollCtl(s.fd, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)})
}

// Remove removes fd, if it is in the set.
func (s *Set) Remove(fd int) { _ = unix.EpollCtl(s.fd, unix.EPOLL_CTL_DEL, fd, nil) }

// Wait returns the readable descriptors, or none after the timeout or an Interrupt. The slice is valid until the next
// call.
func (s *Set) Wait(timeout time.Duration) ([]int, error) {
	for {
		n, err := unix.EpollWait(s.fd, s.events, int(timeout.Milliseconds()))
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return nil, err
		}
		s.ready = s.ready[:0]
		for _, event := range s.events[:n] {
			if int(event.Fd) != s.wakeFD {
				s.ready = append(s.ready, int(event.Fd))
			}
		}
		return s.ready, nil
	}
}

// Interrupt keeps the current Wait and all later ones from blocking.
func (s *Set) Interrupt() {
	_, _ = unix.Write(s.wakeFD, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // fails only if the counter is above 0 already
}

// Close releases the set. It does not close the descriptors that were added.
func (s *Set) Close() {
	unix.Close(s.fd)
	unix.Close(s.wakeFD)
}

// Duplicate returns a non-blocking descriptor of a connection's socket. The caller should then close the connection,
// or else each packet wakes the runtime's poller too.
func Duplicate(conn syscall.RawConn) (fd int, err error) {
	closed := conn.Control(func(own uintptr) { fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) })
	if closed != nil {
		return -1, closed
	}
	return fd, err
}

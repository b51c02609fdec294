package ingest

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ringEntries is the maximum number of calls submitted together.
const ringEntries = 256

// sockets batches non-blocking reads and writes on many sockets. With io_uring a batch takes one
// system call; otherwise it takes one per socket.
type sockets struct {
	ring  *ring // nil without io_uring
	calls []call
}

// call is one read or write.
type call struct {
	fd    int
	b     []byte
	write bool
	done  bool
	n     int // at least 0
	err   error
}

func (s *sockets) read(fd int, b []byte)  { s.calls = append(s.calls, call{fd: fd, b: b}) }
func (s *sockets) write(fd int, b []byte) { s.calls = append(s.calls, call{fd: fd, b: b, write: true}) }

// do executes the queued calls and returns them, in order, with their results. The slice is valid
// until the next read or write.
func (s *sockets) do() []call {
	for part := range slices.Chunk(s.calls, ringEntries) {
		if s.ring != nil && s.ring.do(part) != nil {
			s.close()
		}
		for i := range part {
			if !part[i].done {
				part[i].do()
			}
		}
	}
	all := s.calls
	s.calls = s.calls[:0]
	return all
}

func (c *call) do() {
	for {
		if c.write {
			c.n, c.err = unix.Write(c.fd, c.b)
		} else {
			c.n, c.err = unix.Read(c.fd, c.b)
		}
		if c.err != unix.EINTR {
			c.n = max(c.n, 0)
			return
		}
	}
}

func (s *sockets) close() {
	if s.ring != nil {
		s.ring.close()
		s.ring = nil
	}
}

// ring is a minimal io_uring for non-blocking socket calls. The kernel completes them on
// submission, so it holds no pointers to Go memory after do returns. It is not safe for concurrent
// use.
type ring struct {
	fd     int
	queues []byte // the mapped submission and completion rings
	sqes   []byte // the mapped io_uring_sqe array

	sqTail *uint32 // advanced by us
	cqTail *uint32 // advanced by the kernel
	cqHead *uint32 // advanced by us
	cqes   uint32  // offset of the io_uring_cqe array in queues
	mask   uint32  // index mask of the completion ring
}

// From the kernel's io_uring.h.
const (
	ringNoWait    = 1 << 11 // IORING_FEAT_CQE_SKIP; kernels that have it honor MSG_DONTWAIT
	ringGetEvents = 1       // IORING_ENTER_GETEVENTS
	ringOffSQEs   = 0x10000000
	opSend        = 26
	opReceive     = 27
	sqeBytes      = 64
	cqeBytes      = 16
)

// ringParams is io_uring_params.
type ringParams struct {
	sqEntries, cqEntries, flags, cpu, idle, features, workers uint32
	_                                                         [3]uint32

	sq struct{ head, tail, mask, entries, flags, dropped, array, _, _, _ uint32 }
	cq struct{ head, tail, mask, entries, overflow, entry, flags, _, _, _ uint32 }
}

// sqe is io_uring_sqe.
type sqe struct {
	op, flags uint8
	priority  uint16
	fd        int32
	offset    uint64
	addr      uint64
	len       uint32
	msgFlags  uint32
	userData  uint64
	_         [3]uint64
}

// cqe is io_uring_cqe.
type cqe struct {
	userData uint64
	result   int32
	flags    uint32
}

var errNoRing = errors.New("ingest: this kernel's io_uring is too old")

// openRing fails if the kernel is too old or io_uring is forbidden, as in many containers.
func openRing() (*ring, error) {
	var p ringParams
	fd, _, errno := unix.Syscall(unix.SYS_IO_URING_SETUP, ringEntries, uintptr(unsafe.Pointer(&p)), 0)
	if errno != 0 {
		return nil, fmt.Errorf("ingest: io_uring: %w", errno)
	}
	r := &ring{fd: int(fd), cqes: p.cq.entry}
	err := errNoRing
	if p.features&ringNoWait != 0 {
		size := max(p.sq.array+4*p.sqEntries, p.cq.entry+cqeBytes*p.cqEntries)
		r.queues, err = unix.Mmap(r.fd, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err == nil {
		r.sqes, err = unix.Mmap(r.fd, ringOffSQEs, int(sqeBytes*p.sqEntries),
			unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err != nil {
		r.close()
		return nil, err
	}
	r.sqTail, r.cqTail, r.cqHead = r.uint32At(p.sq.tail), r.uint32At(p.cq.tail), r.uint32At(p.cq.head)
	r.mask = *r.uint32At(p.cq.mask)
	for i := range p.sqEntries {
		*r.uint32At(p.sq.array + 4*i) = i
	}
	return r, nil
}

// hasRing reports whether io_uring is available. It runs at startup, so that a sandbox that kills
// the process for trying does so right away rather than under load.
func hasRing() bool {
	r, err := openRing()
	if err == nil {
		r.close()
	}
	return err == nil
}

func (r *ring) uint32At(at uint32) *uint32 { return (*uint32)(unsafe.Pointer(&r.queues[at])) }

func (r *ring) close() {
	if r.sqes != nil {
		_ = unix.Munmap(r.sqes)
	}
	if r.queues != nil {
		_ = unix.Munmap(r.queues)
	}
	unix.Close(r.fd)
}

// do executes at most ringEntries calls. After an error, close the ring; some calls may not be
// done.
func (r *ring) do(calls []call) error {
	first := *r.sqTail
	for i := range calls {
		c := &calls[i]
		op := uint8(opReceive)
		if c.write {
			op = opSend
		}
		at := (first + uint32(i)) % ringEntries * sqeBytes
		*(*sqe)(unsafe.Pointer(&r.sqes[at])) = sqe{
			op: op, fd: int32(c.fd), addr: uint64(uintptr(unsafe.Pointer(unsafe.SliceData(c.b)))),
			len:      uint32(len(c.b)),
			msgFlags: unix.MSG_DONTWAIT | unix.MSG_NOSIGNAL, userData: uint64(i),
		}
	}
	atomic.StoreUint32(r.sqTail, first+uint32(len(calls)))
	submitted, done := 0, 0
	for done < len(calls) {
		n, _, errno := unix.Syscall6(unix.SYS_IO_URING_ENTER, uintptr(r.fd), uintptr(len(calls)-submitted),
			uintptr(len(calls)-done), ringGetEvents, 0, 0)
		if errno == 0 {
			submitted += int(n)
		}
		done += r.collect(calls)
		if errno != 0 && errno != unix.EINTR && done == submitted {
			return fmt.Errorf("ingest: io_uring: %w", errno)
		}
	}
	return nil
}

// collect stores the available completions in calls and returns their number.
func (r *ring) collect(calls []call) int {
	from, to := *r.cqHead, atomic.LoadUint32(r.cqTail)
	for i := from; i != to; i++ {
		a := (*cqe)(unsafe.Pointer(&r.queues[r.cqes+i&r.mask*cqeBytes]))
		c := &calls[a.userData]
		c.done = true
		if c.n = int(max(a.result, 0)); a.result < 0 {
			c.err = unix.Errno(-a.result)
		}
	}
	atomic.StoreUint32(r.cqHead, to)
	return int(to - from)
}

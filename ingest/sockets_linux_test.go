package ingest

import (
	"bytes"
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// pair returns a connected socket pair.
func pair(t *testing.T) (int, int) {
	t.Helper()
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(ends[0]); unix.Close(ends[1]) })
	return ends[0], ends[1]
}

func TestSockets(t *testing.T) {
	t.Run("without a ring", func(t *testing.T) { checkSockets(t, &sockets{}) })
	r, err := openRing()
	if err != nil {
		t.Skip("io_uring is not available:", err)
	}
	s := &sockets{ring: r}
	defer s.close()
	t.Run("in a ring", func(t *testing.T) {
		for range 3 { // so that the ring's indexes wrap
			checkSockets(t, s)
		}
		if s.ring == nil {
			t.Error("the ring failed")
		}
	})
	t.Run("in a ring that fails", func(t *testing.T) {
		unix.Close(r.fd)
		r.fd = -1
		checkSockets(t, s)
		if s.ring != nil {
			t.Error("the ring is still used")
		}
	})
}

// checkSockets covers every outcome of a read or write, and batches that are larger than the ring.
func checkSockets(t *testing.T, s *sockets) {
	const each = ringEntries
	type kind struct {
		name string
		open func() int
		want error
		n    int
	}
	hello := []byte("hello")
	for _, k := range []kind{
		{name: "data", n: len(hello), open: func() int {
			a, b := pair(t)
			if _, err := unix.Write(b, hello); err != nil {
				t.Fatal(err)
			}
			return a
		}},
		{name: "nothing", want: unix.EAGAIN, open: func() int { a, _ := pair(t); return a }},
		{name: "the end", open: func() int { a, b := pair(t); _ = unix.Shutdown(b, unix.SHUT_WR); return a }},
		{name: "no socket", want: unix.EBADF, open: func() int { return -1 }},
	} {
		one := k.open()
		s.read(one, make([]byte, 100))
		s.write(one, nil)
		got := s.do()[0]
		if got.n != k.n || !errors.Is(got.err, k.want) || !bytes.Equal(got.b[:got.n], hello[:k.n]) {
			t.Errorf("%s: %d, %v, want %d, %v", k.name, got.n, got.err, k.n, k.want)
		}
	}

	var far []int
	long := bytes.Repeat([]byte("x"), 4<<20) // larger than the socket buffer
	for i := range 2*each + 1 {
		a, b := pair(t)
		far = append(far, b)
		if i%100 == 0 {
			s.write(a, long)
		} else {
			s.write(a, []byte{byte(i)})
		}
	}
	for i, got := range s.do() {
		if got.err != nil || i%100 != 0 && got.n != 1 || i%100 == 0 && (got.n == 0 || got.n == len(long)) {
			t.Errorf("write %d: %d, %v", i, got.n, got.err)
		}
		s.read(far[i], make([]byte, 1))
	}
	for i, got := range s.do() {
		if want := byte(i); got.n != 1 || i%100 != 0 && got.b[0] != want {
			t.Errorf("read %d: %d bytes, %q, %v", i, got.n, got.b, got.err)
		}
	}
	a, b := pair(t)
	unix.Close(b)
	s.write(a, hello)
	if got := s.do()[0]; !errors.Is(got.err, unix.EPIPE) {
		t.Errorf("write to a closed peer: %v", got.err)
	}
}

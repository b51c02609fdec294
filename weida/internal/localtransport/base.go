package localtransport

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-agent/weir/weida/transport"
)

// linkBase is the state common to in-process and socket links. S is the stream type.
type linkBase[S stream] struct {
	info  transport.Info
	slots chan struct{} // semaphore for live streams opened by this side
	done  chan struct{}
	// unread counts the finished one-way streams of this side, less those that ended before the link did.
	unread atomic.Int64

	mu   sync.Mutex
	err  *transport.CloseError
	live map[S]struct{}
}

type stream interface {
	comparable
	isFinished() bool
	// consumed returns a channel that is closed when the peer has read the whole stream.
	consumed() <-chan struct{}
}

func newLinkBase[S stream](info transport.Info, streams int) linkBase[S] {
	return linkBase[S]{
		info: info, slots: make(chan struct{}, streams), done: make(chan struct{}), live: map[S]struct{}{},
	}
}

func (l *linkBase[S]) Info() transport.Info  { return l.info }
func (l *linkBase[S]) Done() <-chan struct{} { return l.done }

func (l *linkBase[S]) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		return nil
	}
	return l.err
}

// Linger blocks until the peer has fully read every stream that this side has finished.
func (l *linkBase[S]) Linger(ctx context.Context) {
	l.mu.Lock()
	live := slices.Collect(maps.Keys(l.live))
	l.mu.Unlock()
	for _, s := range live {
		if !s.isFinished() {
			continue
		}
		select {
		case <-s.consumed():
		case <-ctx.Done():
			return
		}
	}
}

// Unread implements transport.Counting.
func (l *linkBase[S]) Unread() (streams int, known bool) { return int(l.unread.Load()), true }

// forget removes a closed stream from the live set.
func (l *linkBase[S]) forget(s S) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.live, s)
}

// acquireSlot blocks until this side may open another stream.
func (l *linkBase[S]) acquireSlot(ctx context.Context) error {
	select {
	case <-l.done:
		return l.Err()
	default:
	}
	select {
	case l.slots <- struct{}{}:
		return nil
	case <-l.done:
		return l.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// sendBase is the state common to in-process and socket sending halves. mu guards its fields.
type sendBase struct {
	mu       sync.Mutex
	begun    bool
	finished bool
	oneWay   bool  // this side opened it with OpenUni
	counted  bool  // it is in linkBase.unread
	sendErr  error // ErrAbandoned, *StopError or *CloseError
	receipt  *transport.Receipt
	done     chan struct{} // closed when the stream is no longer writable
}

func (s *sendBase) Done() <-chan struct{} { return s.done }

func (s *sendBase) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sendErr
}

func (s *sendBase) Receipt() (*transport.Receipt, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.receipt == nil && s.begun {
		return nil, transport.ErrNoReceipt
	}
	if s.receipt == nil {
		s.receipt = transport.NewReceipt(nil)
	}
	return s.receipt, nil
}

// countLocked adds a one-way stream that is being finished to unread, once.
func (s *sendBase) countLocked(unread *atomic.Int64) {
	if s.oneWay && !s.counted {
		s.counted = true
		unread.Add(1)
	}
}

// uncountLocked takes a stream that has ended out of unread, unless the end of its link cut it off.
func (s *sendBase) uncountLocked(unread *atomic.Int64, linkErr error) {
	if s.counted && linkErr == nil {
		unread.Add(-1)
	}
	s.oneWay = false
}

// isFinished reports whether the writer has finished.
func (s *sendBase) isFinished() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.finished
}

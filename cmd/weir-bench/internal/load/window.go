package load

import (
	"sync/atomic"
	"time"
)

// window is a bounded FIFO of a connection's in-flight frames. It has one sender and one reader,
// which synchronize through atomics unless the window is full.
type window struct {
	began    []time.Time // ring of write times or scheduled times
	sent     atomic.Int64
	answered atomic.Int64
	ended    atomic.Bool // no more frames will be sent
	failed   atomic.Bool // no more replies will arrive
	waiting  atomic.Bool // the sender is waiting for a free slot
	freed    chan struct{}
}

func newWindow(frames int) window {
	return window{began: make([]time.Time, max(1, frames)), freed: make(chan struct{}, 1)}
}

// waitFree waits for free slots and returns their number, or 0 if the reader has failed.
func (w *window) waitFree() int {
	for {
		if w.failed.Load() {
			return 0
		}
		if n := len(w.began) - int(w.sent.Load()-w.answered.Load()); n > 0 {
			return n
		}
		w.waiting.Store(true)
		if w.failed.Load() || w.sent.Load()-w.answered.Load() < int64(len(w.began)) {
			w.waiting.Store(false)
			continue
		}
		<-w.freed
	}
}

// send records a frame that is about to be written. There must be a free slot.
func (w *window) send(at time.Time) {
	n := w.sent.Load()
	w.began[n%int64(len(w.began))] = at
	w.sent.Store(n + 1)
}

// oldest returns the start time of the oldest frame in flight.
func (w *window) oldest() time.Time { return w.began[w.answered.Load()%int64(len(w.began))] }

// pop removes the oldest frame.
func (w *window) pop() { w.answered.Add(1) }

// wake unblocks a waiting sender if a slot is free or the reader has failed.
func (w *window) wake() {
	if w.waiting.Load() && (w.failed.Load() || w.sent.Load()-w.answered.Load() < int64(len(w.began))) &&
		w.waiting.CompareAndSwap(true, false) {
		w.freed <- struct{}{}
	}
}

// fail marks the reader as failed if err is not nil.
func (w *window) fail(err error) {
	if err != nil {
		w.failed.Store(true)
		w.wake()
	}
}

// end marks the end of sending and reports whether the window is empty.
func (w *window) end() bool {
	w.ended.Store(true)
	return w.drained()
}

// drained reports whether sending has ended and every frame has its reply.
func (w *window) drained() bool { return w.ended.Load() && w.sent.Load() == w.answered.Load() }

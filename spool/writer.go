package spool

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// maxGatherTime is how long a write waits for more pushes. It is a fraction of a fast sync.
	maxGatherTime = 100 * time.Microsecond
	// maxGatherYields ends that wait under a fake clock.
	maxGatherYields = 1000
)

// A writer appends for the callers whose context can end. A write or a sync cannot be canceled, so it must run on
// another goroutine than theirs. One goroutine for each push would cost more CPU time than the push, so they share one.
type writer struct {
	shard *wab.Shard

	mu        sync.Mutex
	waiting   []*push // guarded by mu
	isRunning bool    // guarded by mu
	lastCount int     // of the pushes in the last write; guarded by mu
}

// A push is the records of one call.
type push struct {
	payloads [][]byte
	result   chan error // has room for the result, because the caller may have left
	single   [1][]byte  // spares the usual push an allocation
}

// append returns once the records are durable or have failed, or ctx has ended.
func (w *writer) append(ctx context.Context, payloads [][]byte) error {
	if ctx.Done() == nil {
		ticket, err := w.shard.AppendInOrder(record.Durable, payloads...)
		if err != nil {
			return err
		}
		return ticket.Wait()
	}
	p := &push{result: make(chan error, 1)}
	p.payloads = appendClones(p.single[:0], payloads) // the write may outlast the call
	w.submit(p)
	select {
	case err := <-p.result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// appendClones copies the payloads into one allocation, and appends the copies to a list.
func appendClones(copies, payloads [][]byte) [][]byte {
	rest := bytes.Join(payloads, nil)
	copies = slices.Grow(copies, len(payloads))
	for _, payload := range payloads {
		copies = append(copies, rest[:len(payload):len(payload)])
		rest = rest[len(payload):]
	}
	return copies
}

func (w *writer) submit(p *push) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting = append(w.waiting, p)
	if !w.isRunning {
		w.isRunning = true
		go w.run()
	}
}

// run writes until no push waits.
func (w *writer) run() {
	for {
		w.gather()
		pushes := w.take()
		if len(pushes) == 0 {
			return
		}
		w.write(pushes)
	}
}

// gather yields to the callers that the last write has released. They are about to push again, and if the first did
// so alone, the others would wait for two syncs.
func (w *writer) gather() {
	began := time.Now()
	for range maxGatherYields {
		if !w.expectsMore() || time.Since(began) > maxGatherTime {
			return
		}
		runtime.Gosched()
	}
}

func (w *writer) expectsMore() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lastCount > 1 && len(w.waiting) < w.lastCount
}

// take returns the waiting pushes. If there are none, run must end.
func (w *writer) take() []*push {
	w.mu.Lock()
	defer w.mu.Unlock()
	pushes := w.waiting
	w.waiting = nil
	w.isRunning = len(pushes) > 0
	w.lastCount = len(pushes)
	return pushes
}

// write appends all pushes before it waits for any, so that they share a sync.
func (w *writer) write(pushes []*push) {
	tickets := make([]wab.Ticket, len(pushes))
	errs := make([]error, len(pushes))
	for i, p := range pushes {
		tickets[i], errs[i] = w.shard.AppendInOrder(record.Durable, p.payloads...)
	}
	for i, p := range pushes {
		if errs[i] == nil {
			errs[i] = tickets[i].Wait()
		}
		p.result <- errs[i]
	}
}

// Package order is a part of package weida, which programs use instead.
//
// It restores the send order of a link's one-way transfers and detects gaps and duplicates
// (docs/weida/protocol.md, "Ordering and duplicates"). It does no I/O.
package order

import "sync"

// Arrivals keeps a link's one-way transfers in the order the peer opened them, which is the order
// the transport yields their streams. Headers are read concurrently. A transfer is released to its
// path's queue once the headers of all earlier streams have been read. It therefore cannot overtake
// an earlier transfer, and a full endpoint does not block other paths.
type Arrivals struct {
	mu    sync.Mutex
	first uint64 // position of slots[0]
	slots []slot
	paths map[string]*PathQueue
}

// slot holds a stream's position until its header and all earlier headers have been read.
type slot struct {
	resolved bool
	transfer *Arrival // nil if the stream is not a transfer
}

// PathQueue holds the transfers that are ready for one path. One goroutine at a time drains it.
type PathQueue struct {
	path    string
	ready   []Arrival
	claimed bool
}

// maxIdlePaths is the number of empty queues a link keeps for reuse.
const maxIdlePaths = 16

// Reserve reserves the next slot for a stream and returns its position.
func (a *Arrivals) Reserve() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.slots = append(a.slots, slot{})
	return a.first + uint64(len(a.slots)) - 1
}

// Waiting returns the number of slots in use.
func (a *Arrivals) Waiting() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.slots)
}

// Resolve fills a slot once its stream's header has been read or has failed. It returns the queues
// that the caller must now drain. Resolving a slot again has no effect.
func (a *Arrivals) Resolve(at uint64, transfer *Arrival) []*PathQueue {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at < a.first || a.slots[at-a.first].resolved {
		return nil
	}
	a.slots[at-a.first] = slot{true, transfer}
	var due []*PathQueue
	for len(a.slots) > 0 && a.slots[0].resolved {
		t := a.slots[0].transfer
		a.slots[0] = slot{}
		a.slots = a.slots[1:]
		a.first++
		if t == nil {
			continue
		}
		q := a.queueLocked(t.Data.Endpoint.Value)
		q.ready = append(q.ready, *t)
		if !q.claimed {
			q.claimed = true
			due = append(due, q)
		}
	}
	return due
}

// queueLocked returns the queue for path, creating it if needed.
func (a *Arrivals) queueLocked(path string) *PathQueue {
	q := a.paths[path]
	if q == nil {
		if a.paths == nil {
			a.paths = make(map[string]*PathQueue)
		}
		q = &PathQueue{path: path}
		a.paths[path] = q
	}
	return q
}

// Next returns the next transfer in q. If q is empty, it releases the caller's claim on q.
func (a *Arrivals) Next(q *PathQueue) (Arrival, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(q.ready) == 0 {
		q.ready, q.claimed = nil, false
		if len(a.paths) > maxIdlePaths {
			delete(a.paths, q.path)
		}
		return Arrival{}, false
	}
	t := q.ready[0]
	q.ready[0] = Arrival{}
	q.ready = q.ready[1:]
	return t, true
}

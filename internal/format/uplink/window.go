package uplink

import (
	"encoding/binary"
	"math"
	"sync"
)

// inOrder is the flag that follows the number in a share.
const inOrder = 1

// Share returns the BatchExtension of a confirm that allows its sender that many batches in flight. needsOrder asks
// it to keep its records in order.
func Share(batches int, needsOrder bool) string {
	share := binary.AppendUvarint(nil, uint64(batches))
	if needsOrder {
		share = append(share, inOrder)
	}
	return string(share)
}

// ParseShare returns the batches in flight that the BatchExtension of a confirm allows, or 0 for any number.
func ParseShare(share string) int {
	batches, _ := binary.Uvarint([]byte(share))
	return int(min(batches, math.MaxInt32))
}

// NeedsOrder reports whether the BatchExtension of a confirm asks for records in order.
func NeedsOrder(share string) bool { return hasFlag(share, inOrder) }

func hasFlag(share string, flag byte) bool {
	_, n := binary.Uvarint([]byte(share))
	return n > 0 && n < len(share) && share[n]&flag != 0
}

// Window holds a sender to the share that its receiver has stated last. A batch beyond it would be refused, after
// it has crossed the network. The zero value has no limit, and it is safe for concurrent use.
type Window struct {
	mu              sync.Mutex
	limit, inFlight uint64
	left            chan struct{} // closed when a batch leaves
}

// Enter takes a place and returns nil, or returns a channel to wait for before the next try.
func (w *Window) Enter() (retry <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.limit == 0 || w.inFlight < w.limit {
		w.inFlight++
		return nil
	}
	if w.left == nil {
		w.left = make(chan struct{})
	}
	return w.left
}

// Resize applies the BatchExtension of a confirm. An empty one lifts the limit. Leave must follow.
func (w *Window) Resize(share string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.limit, _ = binary.Uvarint([]byte(share))
}

// Leave gives a place back.
func (w *Window) Leave() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inFlight--
	if w.left != nil {
		close(w.left)
		w.left = nil
	}
}

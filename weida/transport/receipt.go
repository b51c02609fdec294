package transport

import (
	"context"
	"sync"
)

// Receipt reports whether a stream reached the peer's transport (docs/weida/protocol.md,
// "Receipts"). It does not show that the peer's application read anything. It settles with:
//
//   - nil once the peer's transport has every byte and the end of the stream;
//   - *StopError if the peer stopped the stream first;
//   - *CloseError if the link closed before the stream was finished;
//   - ErrIndeterminate if the link closed after the stream was finished;
//   - ErrAbandoned if this side reset the stream.
//
// It is safe for concurrent use.
type Receipt struct {
	// Messages is the number of messages on the stream, for a Parking's totals; 0 counts as 1. It
	// must be set before the receipt is parked.
	Messages int

	mu      sync.Mutex
	settled bool
	err     error
	done    chan struct{} // created lazily by Done
	forget  func()
	parking *Parking // nil unless parked

	prev, next *Receipt // list links, guarded by Parking.mu
}

// NewReceipt returns a receipt for a transport to settle. If forget is not nil, Forget calls it
// without holding the receipt's lock.
func NewReceipt(forget func()) *Receipt { return &Receipt{forget: forget} }

// Settle sets the outcome; nil means received. Only the first call has an effect. It is meant for
// transport implementations.
func (r *Receipt) Settle(err error) {
	r.mu.Lock()
	if r.settled {
		r.mu.Unlock()
		return
	}
	r.settled, r.err, r.forget = true, err, nil
	if r.done != nil {
		close(r.done)
	}
	parking := r.parking
	r.mu.Unlock()
	if parking != nil {
		parking.settled(r, err)
	}
}

// Settled reports whether the outcome is known, and the outcome.
func (r *Receipt) Settled() (bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.settled, r.err
}

// Done is closed when the outcome is known.
func (r *Receipt) Done() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.done == nil {
		r.done = make(chan struct{})
		if r.settled {
			close(r.done)
		}
	}
	return r.done
}

// Wait blocks until the receipt settles and returns its outcome, or ctx.Err() if ctx is done first.
func (r *Receipt) Wait(ctx context.Context) error {
	select {
	case <-r.Done():
		_, err := r.Settled()
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Forget releases the transport's state for a receipt that is no longer needed. An unsettled
// receipt settles with ErrReceiptEvicted.
func (r *Receipt) Forget() {
	r.mu.Lock()
	forget := r.forget
	r.mu.Unlock()
	if forget != nil {
		forget()
	}
	r.Settle(ErrReceiptEvicted)
}

// park attaches r to p, or returns its outcome if it has already settled.
func (r *Receipt) park(p *Parking) (settled bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.settled {
		r.parking = p
	}
	return r.settled, r.err
}

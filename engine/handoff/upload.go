package handoff

import (
	"context"
	"errors"
	"sync"
)

// uploadTimeouts is for how many of its timeouts a request of an upload goes on.
const uploadTimeouts = 4

// upload stores one object. Its requests outlast the calls that wait for them, because a request that is late may
// still be the first to finish. A further request does no harm, since an object never changes.
//
// One goroutine at a time calls its methods.
type upload struct {
	client *client
	path   string
	body   []byte

	// requests is nil until the first request begins. cancel ends them all.
	requests context.Context
	cancel   context.CancelFunc
	// isOverdue is true if a wait for the latest request has timed out.
	isOverdue bool
	answered  chan struct{} // capacity 1

	mu         sync.Mutex
	inFlight   int
	hasSuccess bool
	lastErr    error
}

func (u *upload) hasBegun() bool { return u.requests != nil }

// state also returns the result of the request that has ended last.
func (u *upload) state() (isStored, isInFlight bool, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.hasSuccess, u.inFlight > 0, u.lastErr
}

// advance sends a request, unless one is under way and not yet overdue, and waits until the object is stored.
func (u *upload) advance(ctx context.Context) error {
	isStored, isInFlight, _ := u.state()
	if !isStored && ctx.Err() == nil && (!isInFlight || u.isOverdue) {
		u.send(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, timeoutFor(int64(len(u.body))))
	defer cancel()
	for {
		isStored, isInFlight, err := u.state()
		switch {
		case isStored:
			return nil
		case !isInFlight && err != nil:
			return err
		case errors.Is(limited.Err(), context.Canceled):
			return limited.Err()
		case limited.Err() != nil:
			u.isOverdue = true
			return describe(writing, errNoAnswer)
		}
		u.client.block(func() {
			select {
			case <-u.answered:
			case <-limited.Done():
			}
		})
		clearSignal(u.answered)
	}
}

func (u *upload) send(ctx context.Context) {
	if !u.hasBegun() {
		u.requests, u.cancel = context.WithCancel(context.WithoutCancel(ctx))
		u.answered = make(chan struct{}, 1)
	}
	u.isOverdue = false
	u.mu.Lock()
	u.inFlight++
	u.mu.Unlock()
	timeout := uploadTimeouts * timeoutFor(int64(len(u.body)))
	u.client.start(new(sync.WaitGroup), func() {
		_, err := u.client.putWithin(u.requests, timeout, u.path, u.body, Condition{})
		u.mu.Lock()
		defer u.mu.Unlock()
		u.inFlight--
		u.hasSuccess = u.hasSuccess || err == nil
		u.lastErr = err
		signal(u.answered)
	})
}

// end cancels the requests that are in flight.
func (u *upload) end() {
	if u.hasBegun() {
		u.cancel()
	}
}

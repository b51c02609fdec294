package broker

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/internal/lease"
)

const (
	// settleWait is how long a handover waits for the consumers. That lets fast ones settle all that they have
	// prefetched. Slow ones then lose the messages that they have not begun.
	settleWait = time.Second
	// handoverBytes is how far a full queue may grow during a handover. It covers the one-way messages that the
	// links' windows let the other nodes send, and whose producers might not notice a refusal.
	handoverBytes = 32 << 20
	handoverPoll  = 5 * time.Millisecond
)

// HandOver prepares queues with QueueOptions.Forwarded for their next owner. It stops new deliveries, gives the
// consumers a second to settle theirs, and stops the brokers that forward messages. It returns once everything that
// they sent is stored, or ctx is done. Cancel Serve afterwards.
func (b *Broker) HandOver(ctx context.Context) {
	var queues sync.WaitGroup
	for _, s := range b.queues {
		queues.Go(func() { s.handOver(ctx) })
	}
	queues.Wait()
}

func (s *queueServer) handOver(ctx context.Context) {
	s.update(func(q *Queue) { q.paused = true })
	settling, cancel := context.WithTimeout(ctx, settleWait)
	defer cancel()
	s.await(settling, func() bool { return s.q.Stats().Unsettled == 0 })

	s.update(func(q *Queue) {
		if !isClosed(s.recalled) {
			close(s.recalled)
			q.config.Bytes = max(q.config.Bytes, q.Stats().Bytes+s.reading) + handoverBytes
		}
	})
	s.await(ctx, func() bool {
		s.forgetLostLeasesLocked()
		return len(s.leases) == 0 && s.reading == 0
	})

	// The step in flight and the next one have all changes so far. Connectors may keep adding more.
	for range 2 {
		s.mu.Lock()
		stored := len(s.q.ops) == 0 && len(s.q.inFlight) == 0
		stepped := s.stepped.Next()
		s.mu.Unlock()
		if stored {
			return
		}
		select {
		case <-stepped:
		case <-ctx.Done():
		}
	}
}

// await polls a condition with the lock held, until it is true or ctx is done.
func (s *queueServer) await(ctx context.Context, conditionLocked func() bool) {
	for ctx.Err() == nil {
		s.mu.Lock()
		done := conditionLocked()
		s.mu.Unlock()
		if done {
			return
		}
		time.Sleep(handoverPoll)
	}
}

// leaseID identifies a lease; see package lease.
type leaseID struct {
	linkGone <-chan struct{}
	name     string
}

// leaseIn returns the lease that a transfer acquires or releases. ok is false for a message.
func (s *queueServer) leaseIn(t *weida.IncomingTransfer) (id leaseID, ok bool) {
	if !s.forwarded {
		return leaseID{}, false
	}
	name, ok := t.Meta().Extension(lease.Extension)
	return leaseID{t.Gone(), name}, ok
}

// grantLease answers the request for a lease, and ends the reply when the lease is recalled or ctx is canceled.
func (s *queueServer) grantLease(ctx context.Context, in *weida.IncomingRequest, id leaseID) {
	s.mu.Lock()
	recalled := isClosed(s.recalled)
	if !recalled {
		s.forgetLostLeasesLocked()
		s.leases[id] = struct{}{}
	}
	s.mu.Unlock()
	if recalled {
		s.refuse(in, ErrRetired)
		return
	}
	s.work.Go(func() {
		reply, err := in.Reply(ctx, weida.Meta{})
		if err != nil {
			return
		}
		defer reply.Cancel()
		if _, err := reply.Write([]byte{1}); err != nil {
			return
		}
		select {
		case <-s.recalled:
		case <-ctx.Done():
		case <-in.Canceled():
		}
	})
}

func (s *queueServer) releaseLease(id leaseID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.leases, id)
}

func (s *queueServer) forgetLostLeasesLocked() {
	maps.DeleteFunc(s.leases, func(id leaseID, _ struct{}) bool { return isClosed(id.linkGone) })
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

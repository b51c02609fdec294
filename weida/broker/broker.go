package broker

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/weida"
)

const (
	// RecordIDExtension is the extension key of a message's 32-byte record id. The producer sets
	// it, and the broker passes it to the consumer.
	RecordIDExtension = 64

	defaultMaxQueues    = 64
	defaultMaxAdmitting = 8192
)

// QueueOptions configures one queue of a broker.
type QueueOptions struct {
	// Path is where producers and consumers find the queue.
	Path string
	// Publish and Consume authorize a peer. A nil function allows every peer that can connect.
	Publish, Consume func(weida.PeerIdentity) bool
	// ReportsOwnStalls, if not nil, selects the consumers that QueueStats.DeliveryStall leaves out, because
	// something else reports when they stop.
	ReportsOwnStalls func(weida.PeerIdentity) bool
	// Config sets the queue's limits.
	Config Config
	// Store persists the queue; nil means a Memory. The broker loads it and appends to it. The
	// caller closes it after Serve returns.
	Store Store
	// DeadLetter is the path of another queue of this broker that receives messages after
	// Config.MaxAttempts failed deliveries. Set both or neither. The dead-letter queue is an
	// ordinary queue; while it is full, dead letters stay in their original queue.
	DeadLetter string
	// TakeDeadLetter, if set, receives the dead letters instead of a local queue, and DeadLetter
	// only names the destination. It must return nil only once the message is as durable there as
	// it is here. Failed calls are retried.
	TakeDeadLetter func(context.Context, *Message) error
	// Forwarded means that all messages come from other brokers, which have authorized the producer
	// and identify it in ForwardExtension.
	Forwarded bool
}

// Options configures a broker.
type Options struct {
	Queues []QueueOptions
	// MaxQueues limits the number of queues; default 64. With more, New fails with
	// weida.ErrLimitExceeded before claiming any path.
	MaxQueues int
	// MaxAdmitting limits the concurrent requests per queue; default 8192. Further requests are
	// rejected. Bodies count against the queue's byte limit as they are read. One-way messages are
	// read one at a time per link; those with slow bodies continue in the background and share this
	// limit.
	MaxAdmitting int
	// PeerName returns the name by which hubs know the producer of a batch; nil means its fingerprint.
	PeerName func(weida.PeerIdentity) string
	// Log receives events that are not reported to peers; nil discards them.
	Log *slog.Logger
	// MoveElsewhere, if set, lets Move reach the queues of other brokers. It sends messages in order, and
	// returns how many of the first are stored there, with an error unless all are.
	MoveElsewhere func(ctx context.Context, path string, messages []*Message) (int, error)
}

// Broker serves queues on a listener (docs/weida/protocol.md, "Queues"). Messages arrive as one-way
// transfers or as requests; a request is confirmed with the level of the queue's store. Each
// message is delivered to subscribers that have granted credit until one reports it Processed. A
// Broker is safe for concurrent use.
type Broker struct {
	log    *slog.Logger
	queues []*queueServer
	byPath map[string]*queueServer
	retire atomic.Bool // Retire was called, so a closed listener is no longer an error

	moveElsewhere func(context.Context, string, []*Message) (int, error)
}

// New loads the stores and claims the queues' paths on l. Its error wraps ErrConfig,
// weida.ErrLimitExceeded, or an error from Store.Load or weida.Listener.QueueAcceptor, and names
// the queue at fault. A failed call may leave paths claimed, so do not retry it on the same
// listener.
func New(l *weida.Listener, o Options) (*Broker, error) {
	if o.MaxQueues == 0 {
		o.MaxQueues = defaultMaxQueues
	}
	if len(o.Queues) > o.MaxQueues {
		return nil, fmt.Errorf("%w: %d queues, at most %d", weida.ErrLimitExceeded, len(o.Queues), o.MaxQueues)
	}
	if o.MaxAdmitting <= 0 {
		o.MaxAdmitting = defaultMaxAdmitting
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	b := &Broker{log: o.Log, byPath: make(map[string]*queueServer, len(o.Queues)), moveElsewhere: o.MoveElsewhere}
	for _, qo := range o.Queues {
		s, err := newQueueServer(qo, o)
		if err != nil {
			return nil, fmt.Errorf("queue %s: %w", qo.Path, err)
		}
		if b.byPath[qo.Path] != nil {
			return nil, fmt.Errorf("queue %s: %w: duplicate path", qo.Path, ErrConfig)
		}
		b.queues = append(b.queues, s)
		b.byPath[qo.Path] = s
	}
	for i, qo := range o.Queues {
		if err := b.routeDeadLetters(b.queues[i], qo); err != nil {
			return nil, fmt.Errorf("queue %s: %w", qo.Path, err)
		}
	}
	l.SetGroup(rand.Text())
	for _, s := range b.queues {
		var err error
		if s.acceptor, err = l.QueueAcceptor(s.path, s.handleOneWay); err != nil {
			return nil, fmt.Errorf("queue %s: %w", s.path, err)
		}
	}
	return b, nil
}

// routeDeadLetters validates and sets the destination of a queue's dead letters.
func (b *Broker) routeDeadLetters(s *queueServer, o QueueOptions) error {
	switch {
	case o.DeadLetter == "" && o.Config.MaxAttempts == 0:
		return nil
	case o.DeadLetter == "":
		return fmt.Errorf("%w: MaxAttempts requires DeadLetter", ErrConfig)
	case o.Config.MaxAttempts == 0:
		return fmt.Errorf("%w: DeadLetter requires MaxAttempts", ErrConfig)
	case o.TakeDeadLetter != nil:
		s.deadLetterPath, s.takeDeadLetter = o.DeadLetter, o.TakeDeadLetter
		return nil
	case o.DeadLetter == o.Path || b.byPath[o.DeadLetter] == nil:
		return fmt.Errorf("%w: %q is not another queue of this broker", ErrConfig, o.DeadLetter)
	}
	s.deadLetterPath, s.takeDeadLetter = o.DeadLetter, b.byPath[o.DeadLetter].admitDeadLetter
	return nil
}

// Serve serves all queues until ctx is canceled, and waits for their goroutines. If a queue fails,
// the others continue; the failure is logged and included in the returned error.
func (b *Broker) Serve(ctx context.Context) error {
	errs := make([]error, len(b.queues))
	var wg sync.WaitGroup
	for i, s := range b.queues {
		wg.Go(func() {
			if err := s.serve(ctx); err != nil && ctx.Err() == nil && !b.retire.Load() {
				b.log.Error("a queue has stopped", "queue", s.path, "error", err)
				errs[i] = fmt.Errorf("queue %s: %w", s.path, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// QueueStats is a snapshot of a queue and its counters. Bytes includes messages that are still
// being read.
type QueueStats struct {
	Stats
	Totals
	// Admitting is the number of admissions in progress; see Options.MaxAdmitting.
	Admitting int
	// StoreError is the error of the last append to the store or of the last read from it, or nil. It also
	// reports a call to the store that has not returned for 20 seconds.
	StoreError error
	// DeliveryStall says why messages wait although the store works, as when a consumer has stopped. It is
	// empty while all is well, and for a queue that has no consumer on purpose.
	DeliveryStall string
	// DeadLetter is QueueOptions.DeadLetter.
	DeadLetter string
	// Delayed is the number of messages that wait for Config.RetryDelay.
	Delayed int
	// OldestAge is how long the oldest message has been in the queue, in whole seconds, even if it is still
	// being stored. If its store keeps no times, it counts from the broker's start.
	OldestAge time.Duration
	// Lost counts the messages that damage to the store has ever destroyed, and UnacknowledgedLost those since the
	// last call of AcknowledgeLoss.
	Lost, UnacknowledgedLost uint64
}

// Totals counts messages since Serve began.
type Totals struct {
	Admitted, AdmittedBytes uint64 // accepted by the store
	Repeats                 uint64 // duplicates, confirmed but not queued again
	Refused                 uint64 // for example: queue full or retired, or store failure
	Delivered               uint64 // written to consumers, including redeliveries
	Settled                 uint64
	Requeued                uint64 // returned unprocessed
	DeadLettered            uint64 // accepted by the dead-letter queue
}

// Paths returns the paths of the queues in configuration order.
func (b *Broker) Paths() []string {
	paths := make([]string, len(b.queues))
	for i, s := range b.queues {
		paths[i] = s.path
	}
	return paths
}

// Stats returns the state of the queue at path, and whether it exists.
func (b *Broker) Stats(path string) (QueueStats, bool) {
	s := b.byPath[path]
	if s == nil {
		return QueueStats{}, false
	}
	deliveryStall, hung := s.stalls()
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.q.Stats()
	st.Bytes += s.reading
	err := cmp.Or(hung, s.storeErr, s.readErr)
	stats := QueueStats{
		Stats: st, Totals: s.totals, Admitting: len(s.admitting), StoreError: err, Delayed: s.q.count[delayed],
		DeadLetter: s.deadLetterPath, DeliveryStall: deliveryStall,
	}
	stored := s.q.summary()
	stats.Lost = stored.Lost
	stats.UnacknowledgedLost = stored.Lost - stored.Acknowledged
	if st.Messages > 0 {
		arrived := cmp.Or(s.q.oldestArrival(), s.started.Unix())
		stats.OldestAge = time.Duration(max(0, time.Now().Unix()-arrived)) * time.Second
	}
	return stats, true
}

// Peek calls Queue.Peek on the queue at path, and reports whether it exists. The caller must not
// modify the messages. From a PagedStore it returns fewer than limit once it has read 64 MiB, or if a read
// fails.
func (b *Broker) Peek(path string, after Seq, limit int) ([]Peeked, bool) {
	s := b.byPath[path]
	if s == nil {
		return nil, false
	}
	found, _ := s.peek(after, limit, maxPeekBytes) // readBacklog has logged the error
	return found, true
}

// Newest is like Peek but returns the newest limit messages.
func (b *Broker) Newest(path string, limit int) ([]Peeked, bool) {
	s := b.byPath[path]
	if s == nil {
		return nil, false
	}
	s.mu.Lock()
	after := s.newestLocked(limit)
	s.mu.Unlock()
	found, _ := s.peek(after, limit, maxPeekBytes) // readBacklog has logged the error
	return found, true
}

// Arrived waits until the queue at path holds a stored message with a seq greater than after. It
// returns false if ctx is canceled first or the queue does not exist.
func (b *Broker) Arrived(ctx context.Context, path string, after Seq) bool {
	s := b.byPath[path]
	if s == nil {
		return false
	}
	for {
		s.mu.Lock()
		exists, changed := s.newestLocked(0) > after, s.arrived.Next()
		s.mu.Unlock()
		if exists {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// Retire shuts the queues down gracefully. New messages are rejected. Deliveries continue under the
// existing credit until all are settled and no more are possible, or until the deadline, which
// requeues the unsettled ones. Retire returns the delivery counts of each queue.
//
// Afterwards, close the listener before canceling Serve, so that peers see a closed connection
// rather than an unknown path.
func (b *Broker) Retire(deadline time.Duration) map[string]Retirement {
	b.retire.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	results := make([]Retirement, len(b.queues))
	var wg sync.WaitGroup
	for i, s := range b.queues {
		wg.Go(func() { results[i] = s.retire(ctx) })
	}
	wg.Wait()
	byPath := make(map[string]Retirement, len(results))
	for i, s := range b.queues {
		byPath[s.path] = results[i]
	}
	return byPath
}

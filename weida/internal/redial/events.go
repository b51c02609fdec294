package redial

import (
	"context"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/weida/internal/identity"
	"github.com/weir-agent/weir/weida/internal/message"
)

// PeerEvent is a change in the state of an endpoint's link: Connected, Lost, Retrying, GaveUp or
// Missed. An outage produces Lost, one or more Retrying, then Connected.
type PeerEvent interface{ isPeerEvent() }

// Connected reports that a link is up, after Connect or a redial.
type Connected struct {
	URL  string
	Peer message.PeerIdentity
	// Guarantees holds the levels negotiated for the link.
	Guarantees message.Guarantees
}

// Lost reports that a link was lost.
type Lost struct {
	URL string
	Err *message.ConnectionLostError
}

// Retrying reports that an address will be redialled after a delay.
type Retrying struct {
	URL string
	// Attempt counts from 1 for each outage.
	Attempt int
	Delay   time.Duration
}

// GaveUp reports that an address will not be dialled again unless Connect is called.
type GaveUp struct {
	URL    string
	Reason GiveUpReason
	// Attempts is the number of redial attempts, for GaveUpPolicy.
	Attempts int
	// Presented is the unexpected key, for GaveUpPeerChanged. It is nil if the server did not
	// authenticate.
	Presented *identity.Fingerprint
	// Err is the last failure.
	Err error
}

// Missed reports that the reader fell behind and missed Count events.
type Missed struct{ Count uint64 }

func (Connected) isPeerEvent() {}
func (Lost) isPeerEvent()      {}
func (Retrying) isPeerEvent()  {}
func (GaveUp) isPeerEvent()    {}
func (Missed) isPeerEvent()    {}

// GiveUpReason is the reason redialling stopped.
type GiveUpReason uint8

// Values of GiveUpReason.
const (
	// GaveUpPolicy means the ReconnectPolicy allows no further attempts.
	GaveUpPolicy GiveUpReason = iota + 1
	// GaveUpPeerChanged means the server did not authenticate with the key of the first link.
	GaveUpPeerChanged
	// GaveUpFailed means the dial failed with a permanent error.
	GaveUpFailed
)

// eventDepth is how many events an endpoint keeps for slow readers.
const eventDepth = 64

// eventLog is a ring buffer of an endpoint's recent events.
type eventLog struct {
	mu     sync.Mutex
	ring   [eventDepth]PeerEvent
	next   uint64      // the number of the next event
	wake   event.Event // fires on a new event and on close
	closed bool
}

func (l *eventLog) add(e PeerEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ring[l.next%eventDepth] = e
	l.next++
	l.wake.Broadcast()
}

func (l *eventLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.wake.Broadcast()
}

// Events reads the endpoint's events that occur after the reader's creation. It is not safe for
// concurrent use.
type Events struct {
	log *eventLog
	at  uint64
}

func (l *eventLog) reader() *Events {
	l.mu.Lock()
	defer l.mu.Unlock()
	return &Events{log: l, at: l.next}
}

// Next returns the next event. It returns ErrClosed once the endpoint is closed and all events have
// been read, or ctx's error.
func (e *Events) Next(ctx context.Context) (PeerEvent, error) {
	for {
		event, wake := e.poll()
		if event != nil {
			return event, nil
		}
		if wake == nil {
			return nil, message.ErrClosed
		}
		select {
		case <-wake:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// poll returns the next event or a channel to wait on. Both are nil at the end of a closed log.
func (e *Events) poll() (PeerEvent, <-chan struct{}) {
	l := e.log
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.next-e.at > eventDepth:
		missed := l.next - e.at - eventDepth
		e.at += missed
		return Missed{missed}, nil
	case e.at < l.next:
		event := l.ring[e.at%eventDepth]
		e.at++
		return event, nil
	case l.closed:
		return nil, nil
	}
	return nil, l.wake.Next()
}

// Package linkgroup lets a consumer with several links to one broker or cluster count as one consumer
// (docs/weida/protocol.md, "Groups").
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// The links that reach the same queue form a line. The first is active, and the others are standbys:
//
//	event                                          result
//	a link joins an empty line                     it is active
//	a link joins another line                      it is the last standby
//	the active link leaves                         the first standby is active
//	it is silent, and a standby answers a ping     it is abandoned, and so leaves
//	the consumer stops                             no further link becomes active
package linkgroup

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"
	"time"
)

// A group code is a capability code that consists of prefix and an id of idBits.
const (
	prefix = 0x10
	idBits = 48
)

// NewCode returns a random group code.
func NewCode() uint64 { return CodeOf(rand.Text()) }

// CodeOf returns the group code for a name.
func CodeOf(name string) uint64 {
	digest := sha256.Sum256([]byte(name))
	id := binary.BigEndian.Uint64(digest[:]) >> (64 - idBits)
	return prefix<<idBits | id
}

// Find returns the group code among the capabilities of a HELLO, or 0.
func Find(capabilities []uint64) uint64 {
	for _, code := range capabilities {
		if code>>idBits == prefix {
			return code
		}
	}
	return 0
}

// Link is a connection to a broker.
type Link interface {
	Silent() bool
	// Ping reports whether the peer answers.
	Ping(ctx context.Context) bool
	// Abandon closes the link, which is then redialled.
	Abandon()
}

// Queue identifies a queue, whichever address leads to it.
type Queue struct {
	Group uint64 // of the broker or cluster
	Path  string
}

// Consumer holds the lines of one consumer. It is safe for concurrent use.
type Consumer struct {
	code uint64

	mu      sync.Mutex
	lines   map[Queue][]*Place
	stopped bool
}

// NewConsumer returns a consumer whose links announce a group code.
func NewConsumer(code uint64) *Consumer { return &Consumer{code: code, lines: map[Queue][]*Place{}} }

// Code returns the argument of NewConsumer.
func (c *Consumer) Code() uint64 { return c.code }

// Stop keeps the standbys from taking over. Call it before closing the links. A takeover would tell the queue
// that the consumer is alive, and so excuse a message that it has abandoned.
func (c *Consumer) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
}

type consumerKey struct{}

// With returns a context for weida.Subscriber.Connect that makes the subscriber a part of c.
func With(ctx context.Context, c *Consumer) context.Context {
	return context.WithValue(ctx, consumerKey{}, c)
}

// From returns the consumer that With has put in ctx, or nil.
func From(ctx context.Context) *Consumer {
	c, _ := ctx.Value(consumerKey{}).(*Consumer)
	return c
}

// Place is a link's place in a line.
type Place struct {
	consumer *Consumer
	queue    Queue
	link     Link
	active   chan struct{} // closed once it is the first
}

// Join adds a link to the line of a queue. The caller must call Leave. A link to a peer without a group is active,
// and needs no consumer: c may be nil.
func (c *Consumer) Join(q Queue, link Link) *Place {
	p := &Place{consumer: c, queue: q, link: link, active: make(chan struct{})}
	if q.Group == 0 {
		close(p.active)
		return p
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.lines[q]) == 0 && !c.stopped {
		close(p.active)
	}
	c.lines[q] = append(c.lines[q], p)
	return p
}

// Leave removes the link from its line.
func (p *Place) Leave() {
	if p.queue.Group == 0 {
		return
	}
	c := p.consumer
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.lines[p.queue], p)
	if i < 0 {
		return
	}
	line := slices.Delete(c.lines[p.queue], i, i+1)
	if len(line) == 0 {
		delete(c.lines, p.queue)
		return
	}
	c.lines[p.queue] = line
	if i == 0 && !c.stopped {
		close(line[0].active)
	}
}

// Active reports whether the link is the first of its line.
func (p *Place) Active() bool {
	select {
	case <-p.active:
		return true
	default:
		return false
	}
}

const (
	// checkInterval is how often a standby looks at the active link.
	checkInterval = 250 * time.Millisecond
	pingTimeout   = time.Second
)

// Wait returns true once the link is active, or false if closed is closed first.
func (p *Place) Wait(closed <-chan struct{}) bool {
	check := time.NewTicker(checkInterval)
	defer check.Stop()
	for {
		select {
		case <-p.active:
			return true
		case <-closed:
			return false
		case <-check.C:
			p.replaceIfSilent()
		}
	}
}

// replaceIfSilent abandons the active link if only its own peer has stopped responding. An outage of the whole
// network must not cost the deliveries in progress.
func (p *Place) replaceIfSilent() {
	p.consumer.mu.Lock()
	first := p.consumer.lines[p.queue][0]
	p.consumer.mu.Unlock()
	if first == p || !first.link.Silent() || p.link.Silent() {
		return
	}
	if answers(p.link) && !answers(first.link) {
		first.link.Abandon()
	}
}

func answers(link Link) bool {
	ctx, cancel := context.WithTimeout(context.Background(), pingTimeout)
	defer cancel()
	return link.Ping(ctx)
}

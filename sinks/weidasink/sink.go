// Package weidasink delivers records to a hub, or to a queue on a weida broker. A compressed batch is one
// request (batch.go), and the reply confirms how durably it is stored. A peer that takes no batches gets one
// request for each record, with the id under extension key 64 (single.go). See docs/sources/hub.md for the
// guarantees, and docs/weida/protocol.md for the formats.
//
// A record is delivered only when its confirm reaches Options.RequiredAck, on a link whose peer guarantees
// that level. An unconfirmed record may still have been stored; it is resent, and the peer recognizes it.
//
// Each Deliver call is one attempt. The first Deliver or report of the backlog dials, and package weida
// redials a lost link. The table in receivers.go chooses the link and the size for each request.
// Ordered records keep to one receiver (home.go, return.go), and the others are divided by speed (speed.go).
//
// # Where to look
//
//   - backoff.go, check.go: when an unusable hub is tried again.
//   - limit.go: what is sent to a full hub or queue.
package weidasink

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/deadlink"
	"github.com/weir-agent/weir/weida/web"
)

// RecordIDExtension is the extension key of the 32-byte record id.
const RecordIDExtension = 64

// queueGoneGrace is how long after the last confirm a missing queue is treated as temporary: a
// restarting broker removes its queues first.
const queueGoneGrace = time.Minute

// redialMax is the longest wait between two attempts to restore a lost link.
const redialMax = 5 * time.Second

// Sink is the weida sink. It is safe for concurrent use.
type Sink struct {
	set       settings
	rt        *weida.Runtime
	requester *weida.Requester
	written   atomic.Int64        // bytes of all requests
	key       string              // the sink's key fingerprint; empty if anonymous
	slots     *semaphore.Weighted // for single records in flight
	// batchSlots is for the records of batches, if MaxInFlight is set. A call takes them before it learns that
	// the peer takes no batches, so in slots it would wait until all single records are confirmed.
	batchSlots *semaphore.Weighted
	codec      uplink.Codec
	receivers  *receivers
	backlog    atomic.Uint64 // the records that wait, as in uplink.Header
	confirmed  atomic.Int64  // time of the last confirm in Unix nanoseconds, or 0

	orderSupport                      orderSupport
	isOrderUnverified, hasLoggedOrder atomic.Bool // see noteOrder

	log atomic.Pointer[slog.Logger] // for stalls and receivers; nil until Abilities.LogTo is called

	hasFixedPort bool          // a new dial cannot reach another server behind a load balancer
	dialLock     chan struct{} // lets one caller dial at a time
	mu           sync.Mutex
	dials        int             // completed dials; guarded by mu
	dialErr      error           // result of the last dial; guarded by mu
	dialing      map[string]bool // addresses being dialed; guarded by mu
	closed       bool            // guarded by mu
	background   sync.WaitGroup

	open       context.Context // done after Close
	cancel     context.CancelFunc
	connecting atomic.Bool // see connectInBackground
}

var _ sinks.Sink = (*Sink)(nil)

// New validates o, loads or creates the identity, and returns the sink without connecting. The
// error lists every invalid option by its configuration key.
func New(o Options) (*Sink, error) { return newSink(o, nil) }

// newSink is like New, and dials from socket unless that is nil.
func newSink(o Options, socket net.PacketConn) (*Sink, error) {
	set, err := resolve(o)
	if err != nil {
		return nil, err
	}
	s := &Sink{
		set: set, slots: semaphore.NewWeighted(int64(cmp.Or(set.MaxInFlight, usualStreams))),
		batchSlots:   semaphore.NewWeighted(int64(set.MaxInFlight)),
		hasFixedPort: socket != nil,
		dialLock:     make(chan struct{}, 1),
		dialing:      map[string]bool{},
	}
	var clientTLS weida.ClientTLS
	if set.IdentityDir != "" && set.usesKeys {
		dir, err := weida.OpenIdentityDir(set.IdentityDir)
		if err != nil {
			return nil, fmt.Errorf("sink.weida.identity_dir: %w", err)
		}
		id, err := dir.Current()
		if err != nil {
			return nil, fmt.Errorf("sink.weida.identity_dir: %w", err)
		}
		clientTLS.Identity, s.key = dir, id.Fingerprint().String()
	}
	s.rt, err = weida.NewRuntime(weida.Options{
		Limits: weida.Limits{
			NoReceipts: true, // confirms make receipts redundant
			KeepAlive:  set.KeepAlive, SilenceTimeout: set.SilenceTimeout, IdleTimeout: set.IdleTimeout,
			// ConnectTimeout ends a dial before these do.
			HandshakeTimeout: 4 * set.ConnectTimeout, HelloTimeout: 2 * set.ConnectTimeout,
		},
		Offered:     set.guarantees,
		Required:    set.guarantees,
		Reconnect:   weida.ReconnectPolicy{Max: redialMax},
		SendTimeout: set.ConnectTimeout,
		DialWeb:     web.Dial, DialFrom: socket,
		Log: deadlink.OnlyStallsLater(&s.log),
	})
	if err != nil {
		return nil, fmt.Errorf("weidasink: %w", err)
	}
	s.open, s.cancel = context.WithCancel(context.Background())
	s.requester = s.rt.Requester(clientTLS)
	host, _ := os.Hostname() // without a key or a name, edges merely share a home
	s.receivers = newReceivers(set.urls, cmp.Or(s.key, host), s.linksNow)
	s.receivers.spreadsOrdered = set.SpreadOrdered
	return s, nil
}

// spawn runs f in the background, unless the sink is closed.
func (s *Sink) spawn(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.background.Go(f)
	}
}

// Abilities implements sinks.Able.
func (s *Sink) Abilities() sinks.Abilities {
	return sinks.Abilities{
		ReportsProgress: true, Forwards: true, Stream: opening.Streams(streamOf),
		Identity: s.key, Fallback: s.Fallback, Backlog: s.reportBacklog, LogTo: s.log.Store,
		PerSender: true, NeedsOrder: s.receivers.needOrder,
		IgnoresBatchKey: true, KeepsOrder: true, KeepsOrderNow: s.orderSupport.isAssumed,
		Receivers: s.receivers.describe, AwaitReceivers: s.awaitReceivers,
		Timeout: s.set.Timeout, Hints: s.hints,
	}
}

// streamOf keeps metrics and stored requests in order, because the hub's sink cannot restore it. Each OTLP signal
// has its own stream, because a hub may have a sink for only some of them.
func streamOf(r *record.Request) sinks.Stream {
	path, _, _ := strings.Cut(r.Target, "?")
	switch {
	case strings.HasSuffix(path, "/v1/metrics"):
		return sinks.Stream{Key: "/v1/metrics", Ordered: true}
	case storedhttp.IsOTLP(path):
		return sinks.Stream{Key: path}
	}
	return sinks.Stream{Key: "requests", InOrder: true}
}

// Identity returns the sink's key fingerprint, for a broker's list of trusted clients. It is empty
// if the sink is anonymous.
func (s *Sink) Identity() string { return s.key }

// Fallback returns a sentence for the operator while the sink has only its web:// addresses to send
// to, although it was given others. Otherwise it returns "".
func (s *Sink) Fallback() string {
	links := s.rt.Connections()
	for _, link := range links {
		if _, tcp := link.Remote.(*net.TCPAddr); !tcp {
			return ""
		}
	}
	if !s.set.direct || len(links) == 0 {
		return ""
	}
	return "records go over TCP (web://), because the hub or broker does not answer over QUIC: check whether a " +
		"firewall blocks UDP"
}

// Close closes the link, so a Deliver in progress returns Retry. If the sink was told its backlog, Close first reports
// the last figure, which takes at most a second. It may be called more than once.
func (s *Sink) Close() error {
	s.mu.Lock()
	wasClosed := s.closed
	s.closed = true
	s.mu.Unlock()
	if !wasClosed {
		s.reportLastBacklog()
	}
	s.cancel()
	err := s.rt.Shutdown()
	s.background.Wait()
	return err
}

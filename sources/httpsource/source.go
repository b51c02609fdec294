// Package httpsource accepts records over HTTP from programs that are unaware of weir. It responds
// only after the request is on stable storage. docs/sources/http.md lists the responses for
// each protocol, and docs/sources/otlp.md describes the source of NewOTLP.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// # Memory limits
//
// Each of up to Options.MaxConnections connections uses about 100 KiB for headers and buffers; with
// HTTP/2, it has up to 32 requests and buffers up to 256 KiB of their bodies.
// Bodies and the records built from them share Options.MemoryBytes. A body is charged as its bytes
// arrive, not by its Content-Length.
//
// # Where to look
//
//   - proof.go, unverified.go: which request is dropped when those with unchecked signatures reach the limit on
//     connections or memory.
//   - handover_linux.go: when a connection moves to a poller, and back.
//   - stop.go: what a stop does with each request.
//   - verify.go: signed requests.
package httpsource

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/internal/system/listeners"
	"github.com/weir-agent/weir/internal/system/unixsocket"
	"github.com/weir-agent/weir/sources"
)

// idleTimeout is how long a connection may be idle between requests.
const idleTimeout = 2 * time.Minute

const (
	// maxStreams limits the concurrent requests of an HTTP/2 connection.
	maxStreams = 32
	// receiveWindowBytes limits what an HTTP/2 connection buffers before a request reads it.
	receiveWindowBytes = 256 << 10
)

// Source is the HTTP source.
type Source struct {
	set     Options
	section string // of the configuration, for errors
	log     sources.Log
	token   *secret.Live[[sha256.Size]byte] // hash of the token, if one is configured
	certs   *secret.Live[*tls.Config]
	anyHost bool // every host name is accepted

	verifier   *verifier // nil unless requests must be signed
	unverified unverifiedRequests

	listeners []net.Listener
	// stopping is canceled when the source stops waiting for clients; see stop.go.
	stopping context.Context
	stop     context.CancelFunc
	conns    connections
	pollers  *pollers

	memory budget
	count  counters
	acks   atomic.Int64 // last Splunk ackId issued
}

var _ sources.Source = (*Source)(nil)

// New validates o and starts listening. Clients can connect once it returns; Run serves them.
func New(o Options, to sources.Log) (*Source, error) {
	if err := o.complete().Err(); err != nil {
		return nil, err
	}
	v, err := o.openVerifier()
	if err != nil {
		return nil, err
	}
	return open(&Source{set: o, section: "source.http", log: to, verifier: v}, o.Listen)
}

// open completes s and listens on the addresses.
func open(s *Source, addresses ...string) (*Source, error) {
	o := &s.set
	s.token = secret.Follow(o.hashToken, o.TokenFile)
	s.certs = o.files().Follow()
	hash, err := s.token.Get()
	if err == nil && hash == revoked {
		err = fmt.Errorf("%s %w", o.TokenFile, secret.ErrEmpty)
	}
	if err != nil {
		return nil, fmt.Errorf("%s.token_file: %w", s.section, err)
	}
	// Webhooks come under a public name, also if a proxy passes them to a loopback address.
	isPublic := slices.ContainsFunc(addresses, isOpen) || s.verifier != nil
	anyByDefault := len(o.Hosts) == 0 && o.authenticates() && isPublic
	s.anyHost = slices.Contains(o.Hosts, "*") || anyByDefault
	if o.CertFile != "" {
		if _, err := s.tlsConfig(nil); err != nil {
			return nil, err
		}
	}
	s.conns.evictsUnverified = s.verifier != nil
	s.memory.limit = int64(o.MemoryBytes)
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.pollers = newPollers(s)
	for _, address := range addresses {
		l, err := listen(o, address)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("%s.listen: %w", s.section, err), s.Close())
		}
		s.listeners = append(s.listeners, listeners.New(l))
	}
	return s, nil
}

func listen(o *Options, address string) (net.Listener, error) {
	if !filepath.IsAbs(address) {
		return unixsocket.ListenTCP(address)
	}
	socket, err := unixsocket.Serve(address)
	if err != nil {
		return nil, err
	}
	if err := socket.Share(o.Mode, o.Group); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return socket, nil
}

// Addr returns the listen address, or the first of several.
func (s *Source) Addr() net.Addr { return s.listeners[0].Addr() }

// Listeners returns what the source listens on, and still owns. weir's own monitoring calls it.
func (s *Source) Listeners() []net.Listener { return slices.Clone(s.listeners) }

// Run implements sources.Source.
func (s *Source) Run(ctx context.Context) error {
	stopped := make(chan struct{})
	defer context.AfterFunc(ctx, func() {
		defer close(stopped)
		s.stop()
		_ = s.closeListeners() // first, so that a sender that reconnects is refused before it sends
		for _, c := range s.conns.list() {
			c.noteStop()
		}
		s.pollers.close()
	})()
	accepted := make(chan error, len(s.listeners))
	for _, l := range s.listeners {
		go func() { accepted <- s.accept(l) }()
	}
	for range s.listeners {
		if err := <-accepted; err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		<-stopped
	}
	s.conns.open.Wait()
	return nil
}

// Close implements sources.Source.
func (s *Source) Close() error {
	s.stop()
	for _, c := range s.conns.stop() {
		c.Close()
	}
	s.pollers.close()
	return s.closeListeners()
}

func (s *Source) closeListeners() error {
	var errs []error
	for _, l := range s.listeners {
		errs = append(errs, l.Close())
	}
	return errors.Join(slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, net.ErrClosed) })...)
}

// counters back Stats.
type counters struct {
	stored, records, refused, failed, busy atomic.Uint64
	deduplicated                           atomic.Uint64
	writes                                 stages.Counter
}

// Stats holds the source's counters since New. Open and MemoryBytes are gauges.
type Stats struct {
	// Open is the number of open connections.
	Open int64
	// Stored counts stored requests, and Records the records in them.
	Stored, Records uint64
	// Deduplicated counts those of Stored whose records an earlier request had stored.
	Deduplicated uint64
	// Refused counts requests that got a 4xx response, and failed TLS handshakes.
	Refused uint64
	// Failed counts requests that the log did not accept. Busy counts requests and connections that
	// exceeded a limit. Both get 503.
	Failed, Busy uint64
	// MemoryBytes is the part of the memory budget in use.
	MemoryBytes int64
}

// Stats returns the current counters. They are not read atomically as a group.
func (s *Source) Stats() Stats {
	c := &s.count
	return Stats{
		Open: int64(s.conns.count()), Stored: c.stored.Load(), Records: c.records.Load(), Refused: c.refused.Load(),
		Failed: c.failed.Load(), Busy: c.busy.Load(), MemoryBytes: s.memory.used.Load(),
		Deduplicated: c.deduplicated.Load(),
	}
}

// budget tracks memory use against a limit.
type budget struct {
	limit int64
	used  atomic.Int64
}

// take reserves n bytes and reports whether they fit.
func (b *budget) take(n int) bool {
	if b.used.Add(int64(n)) <= b.limit {
		return true
	}
	b.used.Add(-int64(n))
	return false
}

// charge is one request's share of the budget.
type charge struct {
	budget *budget
	bytes  int
	// webhook is the request for as long as it has yet to show a valid signature.
	webhook *webhook
}

func (s *Source) newCharge() charge { return charge{budget: &s.memory} }

func (c *charge) take(n int) bool {
	if !c.budget.take(n) {
		return false
	}
	c.bytes += n
	return true
}

func (c *charge) release() { c.budget.used.Add(-int64(c.bytes)) }

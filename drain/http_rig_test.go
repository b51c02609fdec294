package drain_test

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// protocol is an HTTP version, with or without TLS.
type protocol struct {
	name    string
	tls, h2 bool
}

// onlyPlain, onlyHTTP1, onlyHTTP2 and allProtocols select the protocols for a test case.
func onlyPlain() []protocol    { return []protocol{{name: "HTTP1"}} }
func onlyHTTP1() []protocol    { return []protocol{{name: "HTTP1"}, {name: "TLS", tls: true}} }
func onlyHTTP2() []protocol    { return []protocol{{name: "HTTP2", tls: true, h2: true}} }
func allProtocols() []protocol { return append(onlyHTTP1(), onlyHTTP2()...) }

// request is a fully received request. Once it is in endpoint.requests, its fields are guarded by
// endpoint.mu.
type request struct {
	e        *endpoint
	ctx      context.Context
	path     string
	key      string
	batch    bool // key is a batch key
	records  []string
	accepted []string
}

// accept marks the records as stored by the endpoint. Call it before responding.
func (q *request) accept(records ...string) {
	q.e.mu.Lock()
	defer q.e.mu.Unlock()
	q.accepted = append(q.accepted, records...)
	for _, p := range records {
		q.e.times[p]++
	}
}

// endpoint is a real HTTP server with scripted faults. It accepts every request that the scripts do
// not handle.
type endpoint struct {
	*httptest.Server
	caFile  string
	started atomic.Int64 // requests
	// early is called with the nth request (from 0) before the body is read. It reports whether it
	// handled the request.
	early func(n int, w http.ResponseWriter, r *http.Request) bool
	// script is like early, but is called after the body is read.
	script func(n int, w http.ResponseWriter, q *request) bool
	// connections is how many initial connections are passed to front instead of the server.
	connections int
	front       func(n int, c net.Conn)

	mu       sync.Mutex
	requests []*request
	times    map[string]int // how many times each record was accepted
}

// start runs the endpoint until the end of the test.
func (e *endpoint) start(t *testing.T, proto protocol) *endpoint {
	t.Helper()
	e.times = map[string]int{}
	e.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if (r.ProtoMajor == 2) != proto.h2 || (r.TLS != nil) != proto.tls {
			t.Errorf("a request over %s, TLS %t; want %s", r.Proto, r.TLS != nil, proto.name)
		}
		e.serve(w, r)
	}))
	e.Config.ErrorLog = log.New(io.Discard, "", 0)
	gate := &frontListener{Listener: e.Listener, e: e, tls: proto.tls}
	e.Listener = gate
	e.EnableHTTP2 = proto.h2
	if !proto.tls {
		e.Start()
	} else {
		e.StartTLS()
		e.caFile = filepath.Join(t.TempDir(), "ca.pem")
		block := &pem.Block{Type: "CERTIFICATE", Bytes: e.Certificate().Raw}
		if err := os.WriteFile(e.caFile, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		e.Close()
		gate.running.Wait()
	})
	return e
}

// frontListener diverts the first connections to endpoint.front.
type frontListener struct {
	net.Listener
	e       *endpoint
	tls     bool
	n       int // used only by Accept
	running sync.WaitGroup
}

func (l *frontListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.n >= l.e.connections {
			return c, err
		}
		n := l.n
		l.n++
		l.running.Go(func() {
			defer c.Close()
			if l.tls {
				l.e.front(n, tls.Server(c, l.e.TLS))
				return
			}
			l.e.front(n, c)
		})
	}
}

func (e *endpoint) serve(w http.ResponseWriter, r *http.Request) {
	n := int(e.started.Add(1)) - 1
	if e.early != nil && e.early(n, w, r) {
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	q := &request{
		e: e, ctx: r.Context(), path: r.Method + " " + r.URL.Path, key: r.Header.Get("Idempotency-Key"),
		batch: r.Header.Get("Weir-Record-Count") != "",
	}
	if !q.batch {
		q.records = []string{string(body)}
	} else {
		for line := range strings.Lines(string(body)) {
			q.records = append(q.records, strings.TrimSuffix(line, "\n"))
		}
	}
	e.mu.Lock()
	e.requests = append(e.requests, q)
	e.mu.Unlock()
	if e.script != nil && e.script(n, w, q) {
		return
	}
	q.accept(q.records...)
	_, _ = io.WriteString(w, `{"errors":false}`)
}

// accepted returns the number of distinct records accepted.
func (e *endpoint) accepted() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.times)
}

// all returns the requests fully received so far.
func (e *endpoint) all() []*request {
	e.mu.Lock()
	defer e.mu.Unlock()
	return append([]*request(nil), e.requests...)
}

// respondWith returns a script that responds to the first requests with the given statuses, in
// order.
func respondWith(statuses ...int) func(int, http.ResponseWriter, *request) bool {
	return func(n int, w http.ResponseWriter, _ *request) bool {
		if n < len(statuses) {
			w.WriteHeader(statuses[n])
		}
		return n < len(statuses)
	}
}

// rig is a log, its drain, and a ledger of acked records.
type rig struct {
	t            *testing.T
	fs, deadFS   vfs.FS
	segmentBytes int64
	log          *wab.Log
	one          *wab.Shard // the only shard
	dead         *deadletter.Store
	drain        *drain.Drain
	sink         *httpsink.Sink
	stop         context.CancelFunc
	ended        chan error

	mu    sync.Mutex
	acked map[string]record.ID // by payload; guarded by mu
	saw   map[drain.State]bool // states the shard has been in; guarded by mu
}

// newRig opens a log and a dead-letter store. A nil file system means a new in-memory disk.
func newRig(t *testing.T, fs, deadFS vfs.FS) *rig {
	t.Helper()
	if fs == nil {
		fs = vfstest.NewDisk()
	}
	if deadFS == nil {
		deadFS = vfstest.NewDisk()
	}
	r := &rig{
		t: t, fs: fs, deadFS: deadFS, segmentBytes: 64 << 10,
		acked: map[string]record.ID{}, saw: map[drain.State]bool{},
	}
	r.open()
	t.Cleanup(r.halt)
	return r
}

func (r *rig) open() {
	r.t.Helper()
	var err error
	r.log, err = wab.Open("", wab.Options{FS: r.fs, SegmentBytes: r.segmentBytes, MinFreeBytes: -1})
	if err != nil {
		r.t.Fatal(err)
	}
	r.one = r.log.Shards()[0]
	if r.dead, err = deadletter.Open(r.deadFS, deadletter.Options{}); err != nil {
		r.t.Fatal(err)
	}
}

// append pushes payloads as one group and records the acked ones. Payloads must be unique.
func (r *rig) append(payloads ...string) error {
	all := make([][]byte, len(payloads))
	for i, p := range payloads {
		all[i] = []byte(p)
	}
	ticket, err := r.one.Append(record.Durable, all...)
	if err != nil {
		return err
	}
	err = ticket.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, p := range payloads[:ticket.Len()] {
		if ticket.Err(i) == nil {
			segment, index := ticket.Coordinate(i)
			r.acked[p] = record.ComputeID(segment, index, all[i])
		}
	}
	return err
}

func (r *rig) push(payloads ...string) {
	r.t.Helper()
	if err := r.append(payloads...); err != nil {
		r.t.Fatal(err)
	}
}

// setup holds the options of one test case.
type setup struct {
	http  httpsink.Options
	drain drain.Options
	wrap  func(sinks.Sink) sinks.Sink
}

// deliver starts a drain to e.
func (r *rig) deliver(e *endpoint, s setup) {
	r.t.Helper()
	if s.http.URL == "" {
		s.http.URL = e.URL
	}
	s.http.CAFile = e.caFile
	o := &s.drain
	if o.BatchRecords == 0 {
		o.BatchRecords = 100_000 // large enough that pacing adds no delay
	}
	if o.Linger == 0 {
		o.Linger = -1
	}
	o.BackoffMin, o.BackoffMax, o.HoldInterval = time.Microsecond, time.Microsecond, time.Microsecond
	o.Observer.Changed = func(_ int, to drain.State, _ string) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.saw[to] = true
	}
	var err error
	if r.sink, err = httpsink.New(s.http); err != nil {
		r.t.Fatal(err)
	}
	var sink sinks.Sink = r.sink
	if s.wrap != nil {
		sink = s.wrap(sink)
	}
	if r.drain, err = drain.New(r.log.Shards(), sink, r.dead, s.drain); err != nil {
		r.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.stop, r.ended = cancel, make(chan error, 1)
	go func(d *drain.Drain, ended chan<- error) { ended <- d.Run(ctx) }(r.drain, r.ended)
}

// stopDrain stops the drain, waits for it, and closes the sink.
func (r *rig) stopDrain() {
	if r.stop == nil {
		return
	}
	r.stop()
	r.stop = nil
	if err := <-r.ended; err != nil {
		r.t.Errorf("Run: %v", err)
	}
	if err := r.sink.Close(); err != nil {
		r.t.Errorf("the sink: %v", err)
	}
}

// halt stops the drain and closes the log and the store. The disks keep their contents.
func (r *rig) halt() {
	r.stopDrain()
	if err := r.log.Close(); err != nil {
		r.t.Errorf("the log: %v", err)
	}
	if err := r.dead.Close(); err != nil {
		r.t.Errorf("the dead-letter store: %v", err)
	}
}

// waitTimeout bounds until, so that a stuck test reports what it was waiting for.
const waitTimeout = time.Minute

// pollInterval is how often tests poll a condition.
const pollInterval = 200 * time.Microsecond

// until waits until f returns true.
func (r *rig) until(what string, f func() bool) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	for !f() {
		if ctx.Err() != nil {
			r.t.Fatalf("timed out waiting for %s; %+v", what, r.shard())
		}
		<-poll.C
	}
}

func (r *rig) shard() drain.ShardStats { return r.drain.Stats().Shards[0] }

func (r *rig) backlog() int64 { return r.one.Stats().BacklogRecords }

func (r *rig) letters() []deadletter.Letter {
	r.t.Helper()
	var all []deadletter.Letter
	for l, err := range r.dead.List() {
		if err != nil {
			r.t.Errorf("the dead letters: %v", err)
			continue
		}
		all = append(all, l)
	}
	return all
}

// wantState fails the test unless the shard has been in state s.
func (r *rig) wantState(s drain.State) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.saw[s] {
		r.t.Errorf("states %v, want %v among them", r.saw, s)
	}
}

// ledger waits until the log is empty, then checks that each acked record was accepted by the
// endpoint, is a dead letter with a reason, or is listed in damaged. letters is the expected number
// of dead letters.
func (r *rig) ledger(e *endpoint, letters int, damaged ...string) {
	r.t.Helper()
	r.until("an empty log", func() bool { return r.backlog() == 0 })
	if r.stop != nil {
		r.until("no requeued letter", func() bool { return r.dead.Stats().Requeued == 0 })
	}
	end := map[string]string{}
	for _, l := range r.letters() {
		p := string(l.Payload)
		end[p] = "dead"
		if l.Reason == "" || l.ID != r.acked[p] {
			r.t.Errorf("the letter of %.40q has reason %q and id %v, want %v", p, l.Reason, l.ID, r.acked[p])
		}
	}
	if len(end) != letters {
		r.t.Errorf("%d dead letters, want %d", len(end), letters)
	}
	for _, p := range damaged {
		end[p] = "damaged"
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	lost := 0
	for p := range r.acked {
		if e.times[p] == 0 && end[p] == "" {
			lost++
		}
		if e.times[p] > 0 && end[p] != "" {
			r.t.Errorf("%.40q was delivered and is %s", p, end[p])
		}
	}
	if lost > 0 {
		r.t.Errorf("%d of %d acked records are lost", lost, len(r.acked))
	}
	for _, q := range e.requests {
		r.checkKey(q)
	}
}

// checkKey checks that q contains only acked records and has the matching idempotency key.
func (r *rig) checkKey(q *request) {
	r.t.Helper()
	records := make([]record.Record, len(q.records))
	for i, p := range q.records {
		id, known := r.acked[p]
		if !known {
			r.t.Errorf("%s has a record that was not acked: %.40q", q.path, p)
		}
		records[i].ID = id
	}
	var want record.ID
	if q.batch {
		want = record.BatchKey(records)
	} else {
		want = records[0].ID
	}
	if q.key != want.String() {
		r.t.Errorf("%s has key %s, want %s", q.path, q.key, want)
	}
}

// wantOnce checks that no record was accepted twice.
func (r *rig) wantOnce(e *endpoint) {
	r.t.Helper()
	e.mu.Lock()
	defer e.mu.Unlock()
	for p, n := range e.times {
		if n != 1 {
			r.t.Errorf("%.40q was accepted %d times", p, n)
		}
	}
}

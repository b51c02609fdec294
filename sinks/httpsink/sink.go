// Package httpsink delivers records over HTTP. It sends one request per record (format raw) or per
// batch (ndjson, json, template), or replays requests stored by the HTTP source (request).
// docs/sinks/http.md lists how each response is handled.
//
// Each Deliver call is one attempt; the caller schedules the next. Within an attempt, a request is
// retried up to twice in under two seconds after a broken connection, a 502 or an isolated 503,
// which is enough to ride out a rolling restart. A retry has the same body and Idempotency-Key.
//
// A record is delivered only if the endpoint responds with success after the whole request was
// sent. A missing or premature response results in Retry. The endpoint may have the records anyway,
// and can use the key to drop the duplicate.
package httpsink

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/flow"
	"github.com/weir-agent/weir/internal/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/auth"
	"github.com/weir-agent/weir/sinks/setup"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// maxDrainBytes is how much of a response body is drained so that the connection can be reused.
	maxDrainBytes = 64 << 10
	// maxResponseBytes limits a response body that must be inspected.
	maxResponseBytes = 16 << 20
	// maxTextBytes is how much of a response body is read for Outcome.Reason.
	maxTextBytes = 4 << 10
)

var errTimeout = errors.New("httpsink: timed out waiting for a response")

// Sink is the HTTP sink. It is safe for concurrent use.
type Sink struct {
	cfg      settings
	conns    *setup.Conns
	buffers  *buffers
	slots    *flow.Slots  // limits concurrent per-record requests
	attempts atomic.Int64 // attempts that are sharing slots
	// last503 is the time of the last 503 response, in Unix nanoseconds.
	last503 atomic.Int64

	tokens *auth.Tokens // nil without OAuth
	keys   *auth.Keys   // nil without AWS signatures

	channels        chan string // Splunk's, while no request uses them
	unknownSettings sync.Map    // the names that ClickHouse has refused

	mu    sync.Mutex
	creds *credentials // guarded by mu
	pool  *connPool    // guarded by mu
}

var _ sinks.Sink = (*Sink)(nil)

// New validates o and returns a sink without connecting. The error joins all problems with o, each
// prefixed with its configuration key.
func New(o Options) (*Sink, error) {
	cfg, f := resolve(o)
	fresh, readErr := cfg.readFiles()
	creds, credsErr := cfg.credentials(fresh)
	if err := errors.Join(f.Err(), readErr, credsErr); err != nil {
		return nil, err
	}
	b, err := newBuffers(cfg.Compression)
	if err != nil {
		return nil, err
	}
	s := &Sink{
		cfg:     cfg,
		conns:   setup.NewConns(cfg.ConnectTimeout),
		buffers: b,
		slots:   flow.NewSlots(cfg.Concurrency, cfg.mostRequests),
		creds:   creds,

		channels: make(chan string, maxIdleChannels),
	}
	if err := s.openHosted(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close closes every connection, so running Deliver calls return Retry. It may be called more than
// once.
func (s *Sink) Close() error {
	s.conns.Close()
	s.mu.Lock()
	pool := s.pool
	s.mu.Unlock()
	if pool != nil {
		pool.transport.CloseIdleConnections()
	}
	return s.buffers.close()
}

// OneByOne reports whether each record is sent in a separate request.
func (s *Sink) OneByOne() bool { return s.cfg.oneByOne() }

// InOrder reports whether the sink preserves record order. By default it does for stored requests,
// which may depend on each other.
func (s *Sink) InOrder() bool { return s.cfg.Format == FormatRequest && s.cfg.Concurrency == 1 }

// KeepsOrder reports whether a request with several records is accepted or refused as a whole, so
// that batches may be used where no record may overtake another.
func (s *Sink) KeepsOrder() bool {
	return !s.cfg.oneByOne() && s.cfg.Partial == PartialNone && !s.cfg.keepsPart
}

// Deliver makes one attempt for each record of b. See sinks.Sink.
func (s *Sink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	if len(b.Records) == 0 {
		return nil
	}
	pool, creds, err := s.acquirePool(time.Now())
	defer s.releasePool(pool)
	a := &attempt{sink: s, client: pool.client, creds: creds, reloadErr: err}
	ctx, a.call = flow.Take(ctx, s)
	if s.cfg.oneByOne() {
		return a.sendEach(ctx, b.Records)
	}
	if s.cfg.Preset == PresetSplunk {
		return a.sendAroundInvalid(ctx, b)
	}
	return a.sendBatch(ctx, b)
}

// attempt is the state of one Deliver call.
type attempt struct {
	sink      *Sink
	call      *flow.Call
	client    *http.Client
	creds     *credentials
	reloadErr error        // why creds could not be reloaded, or nil
	slotsHeld atomic.Int64 // slots held by its workers
	invalid   int          // the record of the last batch that Splunk named, or -1
}

// notSent is the outcome of a record that is left for a later call.
func notSent(why string) sinks.Outcome {
	return sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: "not sent: " + why}
}

// sendEach sends one request per record, concurrently. After a request has failed it starts no more,
// and leaves it to the caller to say what that failure means for the other records.
func (a *attempt) sendEach(ctx context.Context, records []record.Record) []sinks.Outcome {
	out := make([]sinks.Outcome, len(records))
	var next, workers atomic.Int64
	var wg sync.WaitGroup
	var stop atomic.Pointer[sinks.Outcome]
	a.sink.attempts.Add(1)
	defer a.sink.attempts.Add(-1)
	var work func()
	work = func() {
		w := worker{attempt: a, parent: ctx}
		defer w.end()
		defer w.releaseSlot()
		for {
			i := int(next.Add(1)) - 1
			switch first := stop.Load(); {
			case i >= len(records):
				return
			case first != nil:
				out[i] = *first
				continue
			}
			most := a.usefulWorkers(workers.Load(), len(records)-i)
			for n := workers.Load(); n < most; n = workers.Load() {
				if workers.CompareAndSwap(n, n+1) {
					wg.Go(work)
				}
			}
			switch out[i] = w.sendRecord(&records[i]); {
			case out[i].Verdict == sinks.Delivered:
				a.sink.slots.Answered(time.Since(w.x.started))
				a.call.Delivered(i)
			case !out[i].Isolated:
				if out[i].Verdict == sinks.Retry {
					a.sink.slots.Failed()
				}
				first := out[i]
				first.Unsent, first.Reason = true, sinks.CleanReason("not sent: "+first.Reason)
				if first.Verdict != sinks.Hold {
					first.Verdict = sinks.Retry
				}
				stop.CompareAndSwap(nil, &first)
			}
		}
	}
	workers.Store(1)
	work()
	wg.Wait()
	return out
}

// usefulWorkers returns how many workers would be busy with the records that are left. Beyond the batch's
// share of the slots they would only wait, so it adds one at a time while other batches leave theirs unused.
func (a *attempt) usefulWorkers(running int64, left int) int64 {
	size := int64(a.sink.slots.Size())
	most := size / a.sink.attempts.Load()
	if !a.sink.slots.Full() {
		most = max(most, running+1)
	}
	return min(most, size, int64(left))
}

// sendRecord waits for a slot and sends r in its own request.
func (w *worker) sendRecord(r *record.Record) sinks.Outcome {
	if err := w.acquireSlot(); err != nil {
		o := w.failed(err)
		o.Unsent = true
		return o
	}
	if w.call.Stopping() {
		return notSent("delivery is stopping")
	}
	if w.sink.cfg.Format == FormatRequest && storedhttp.Is(r.Payload) {
		return w.replay(r)
	}
	if err := w.sink.cfg.unfit(r.Payload); err != nil {
		return rejected(err.Error())
	}
	data, done := w.sink.buffers.encode(r.Payload)
	content := newOwnedBody(bytes.Clone(data)) // net/http may read it after the request has failed
	done()
	header := maps.Clone(w.creds.header)
	key := setRecordHeaders(header, r)
	return w.sendAndRead(call{w.sink.cfg.Method, w.sink.cfg.target(key, r), header, content, nil})
}

// setRecordHeaders sets the headers that identify r and returns its idempotency key.
func setRecordHeaders(header http.Header, r *record.Record) (key string) {
	values := []string{r.ID.String(), r.Segment, strconv.FormatUint(r.Index, 10), appendedAt(r)}
	header["Idempotency-Key"] = values[0:1:1]
	header["Weir-Segment"] = values[1:2:2]
	header["Weir-Index"] = values[2:3:3]
	header["Weir-Appended"] = values[3:4:4]
	return values[0]
}

// appendedAt formats r's append time for the Weir-Appended header.
func appendedAt(r *record.Record) string { return r.Appended.UTC().Format(time.RFC3339Nano) }

// sendBatch sends one request with all the records that the format can encode.
func (a *attempt) sendBatch(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	out := make([]sinks.Outcome, len(b.Records))
	cfg, pool := &a.sink.cfg, a.sink.buffers
	for i := range b.Records {
		if err := cfg.unfit(b.Records[i].Payload); err != nil {
			out[i] = rejected(err.Error())
		}
	}
	key, sent := b.Key, 0
	var plain *[]byte
	switch cfg.Format {
	case FormatJSON:
		plain = pool.get(jsonBytes(b.Records))
		*plain, sent = appendJSON(*plain, b.Records, out)
	case FormatTemplate:
		plain = pool.get(jsonBytes(b.Records))
		*plain, sent = cfg.appendTemplate(*plain, b.Records, out)
	default:
		plain = pool.get(linesBytes(b.Records, cfg.BulkAction))
		*plain, sent = cfg.appendLines(*plain, b.Records, out)
	}
	defer pool.put(plain)
	if sent == 0 {
		return out
	}
	if sent < len(b.Records) && a.call.KeepOrder() {
		return a.sendUpToRejected(ctx, b, out)
	}
	if cfg.maxRecords > 0 && sent > cfg.maxRecords || cfg.maxBytes > 0 && len(*plain) > cfg.maxBytes && sent > 1 {
		return fill(out, sinks.Outcome{Verdict: sinks.Split, Reason: "the batch is too large for " + cfg.Preset})
	}
	if sent < len(b.Records) {
		key = keyOfSent(b.Records, out)
	}
	data, done := pool.encode(*plain)
	defer done()
	content := newBody(data)
	defer content.release()
	header := maps.Clone(a.creds.header)
	header["Idempotency-Key"] = []string{key.String()}
	header["Weir-Record-Count"] = []string{strconv.Itoa(sent)}
	header["Weir-Appended"] = []string{appendedAt(&b.Records[0])}
	to := cfg.target(key.String(), &b.Records[0])
	w := worker{attempt: a, parent: ctx}
	defer w.end()
	return w.sendRecords(call{cfg.Method, to, header, content, nil}, key, out, sent)
}

// sendRecords sends c, which holds the sent records that have no outcome in out, and gives them one.
func (w *worker) sendRecords(c call, key record.ID, out []sinks.Outcome, sent int) []sinks.Outcome {
	cfg := &w.sink.cfg
	switch {
	case cfg.Preset == PresetSplunk:
		return fill(out, w.sendToSplunk(c, out))
	case cfg.Preset == PresetClickHouse:
		return fill(out, w.sendToClickHouse(c, key.String()))
	case cfg.Partial == PartialNone && (storedhttp.IsBulk(c.url.Path) || storedhttp.IsOTLP(c.url.Path)):
		o := w.sendAndRead(c)
		o.Isolated = o.Isolated && sent == 1 // the failed items cannot be matched with records
		return fill(out, o)
	}
	c.needBody = func(status int) bool { return cfg.Partial == PartialBulk || status == http.StatusMultiStatus }
	o, respBody := w.send(c)
	if o.Verdict == sinks.Delivered && respBody != nil {
		w.applyItemResults(out, sent, o.Status, respBody)
		return out
	}
	return fill(out, o)
}

// fill gives o to the records that have no outcome, and returns out.
func fill(out []sinks.Outcome, o sinks.Outcome) []sinks.Outcome {
	for i := range out {
		if out[i].Verdict == sinks.Invalid {
			out[i] = o
		}
	}
	return out
}

// sendUpToRejected sends only the records before the first one that has an outcome in out.
func (a *attempt) sendUpToRejected(ctx context.Context, b sinks.Batch, out []sinks.Outcome) []sinks.Outcome {
	n := slices.IndexFunc(out, func(o sinks.Outcome) bool { return o.Verdict != sinks.Invalid })
	rest := sinks.Same(len(out)-n, notSent("an earlier record is in the way"))
	if n == 0 {
		rest[0] = out[0]
		return rest
	}
	b.Records, b.Key = b.Records[:n], record.BatchKey(b.Records[:n])
	return append(a.sendBatch(ctx, b), rest...)
}

// keyOfSent returns the batch key of the records that have no outcome yet. They would have the same
// key as a batch of their own, so a key always identifies the same body.
func keyOfSent(records []record.Record, out []sinks.Outcome) record.ID {
	var sent []record.Record
	for i := range records {
		if out[i].Verdict == sinks.Invalid {
			sent = append(sent, records[i])
		}
	}
	return record.BatchKey(sent)
}

// failed returns the outcome of a request that got no usable response from the endpoint. A proxy's
// CONNECT status can cause a Hold, but never delivers or rejects a record.
func (a *attempt) failed(err error) sinks.Outcome {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // drop the URL, which may contain secrets
	}
	o := sinks.Outcome{Verdict: sinks.Retry, Reason: a.reason(err.Error())}
	if e, ok := errors.AsType[*proxyError](err); ok {
		o.Status = e.status
		if a.sink.cfg.status.verdict(e.status) == sinks.Hold {
			o.Verdict = sinks.Hold
		}
	}
	return o
}

func (a *attempt) reason(text string) string {
	if a.reloadErr != nil {
		text = "old credentials are in use (" + a.reloadErr.Error() + "); " + text
	}
	return sinks.CleanReason(text, a.creds.secrets...)
}

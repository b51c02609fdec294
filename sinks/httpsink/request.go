package httpsink

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-retryablehttp"

	"github.com/weir-agent/weir/internal/flow"
	"github.com/weir-agent/weir/sinks"
)

const (
	// maxRetries is how many times a request is retried within one attempt.
	maxRetries = 2
	// retryDelay is the delay before the first retry, ± 25%. It doubles for the next one.
	retryDelay = 150 * time.Millisecond
	// retryWindow is how long after its start a request may still be retried.
	retryWindow = time.Second
	// A 503 is retried only if there was no other within isolated503Gap. Frequent 503s mean
	// throttling, which the drain handles.
	isolated503Gap = 5 * time.Second
)

var (
	errTooEarly   = errors.New("the endpoint responded before the whole request was sent")
	errUnexpected = errors.New("the response does not match expect_header or expect_body")
)

// needBodyFunc reports whether the body of a successful response is needed. A nil function means it
// never is.
type needBodyFunc func(status int) bool

// call describes one request.
type call struct {
	method   string
	url      *url.URL
	header   http.Header
	body     *body
	needBody needBodyFunc
}

// exchange tracks one request across its retries.
type exchange struct {
	sink    *Sink
	started time.Time
	retries int
	upload
}

// worker sends requests sequentially. It reuses one context and timer until a request fails,
// because for small records, creating them costs as much as the rest of weir's per-request work.
type worker struct {
	*attempt
	parent  context.Context
	ctx     context.Context // nil before the first request and after a failed one
	cancel  context.CancelCauseFunc
	timer   *flow.Watch // cancels ctx
	x       *exchange
	retry   *retryablehttp.Client
	hasSlot bool // holds one of Sink.slots

	secrets    []string    // of the current request, beside those of the attempt
	respHeader http.Header // of the last response
}

// acquireSlot waits for a concurrency slot. The worker keeps its slot between records, because
// releasing it each time costs 10% of throughput, unless its batch holds more than a fair share of
// the slots.
func (w *worker) acquireSlot() error {
	if w.hasSlot {
		if w.slotsHeld.Load()*w.sink.attempts.Load() <= int64(w.sink.slots.Size()) {
			return nil
		}
		w.releaseSlot()
	}
	var busy <-chan time.Time
	if w.sink.slots.Full() {
		busy = time.Tick(time.Second)
	}
	for {
		select {
		case w.sink.slots.Acquire() <- struct{}{}:
			w.hasSlot = true
			w.slotsHeld.Add(1)
			return nil
		case <-busy: // the requests that hold the slots have their own timeouts
			w.call.Progress()
		case <-w.parent.Done():
			return w.parent.Err()
		}
	}
}

// releaseSlot releases the worker's slot, if it has one.
func (w *worker) releaseSlot() {
	if w.hasSlot {
		w.hasSlot = false
		w.slotsHeld.Add(-1)
		w.sink.slots.Release()
	}
}

// begin starts a request's timeout, creating the shared context if needed.
func (w *worker) begin(b *body) {
	if w.ctx == nil {
		w.prepare()
	}
	w.x.started, w.x.retries = time.Now(), 0
	w.x.begin(b)
	w.timer.Start(w.x.started)
}

// prepare creates the shared context, timer and client.
func (w *worker) prepare() {
	x := &exchange{sink: w.sink}
	ctx, cancel := context.WithCancelCause(w.parent)
	w.timer = flow.NewWatch(w.call, w.sink.cfg.Timeout, x.poll, func() { cancel(errTimeout) })
	w.ctx, w.cancel, w.x = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { x.gotConn(info.Conn) },
	}), cancel, x
	w.retry = &retryablehttp.Client{
		HTTPClient: w.client, RetryMax: maxRetries, CheckRetry: x.shouldRetry, Backoff: backoff,
		ErrorHandler: retryablehttp.PassthroughErrorHandler, // Logger is nil: it logs nothing
	}
}

// end releases the shared context and timer, which cancels any unfinished request.
func (w *worker) end() {
	if w.ctx != nil {
		w.timer.Stop()
		w.cancel(nil)
		w.ctx = nil
	}
}

// roundTrip is send for a request that is authorized.
func (w *worker) roundTrip(c call) (o sinks.Outcome, respBody []byte) {
	cfg := &w.sink.cfg
	w.begin(c.body)
	defer func() {
		if !w.timer.Stop() || o.Verdict != sinks.Delivered {
			w.end()
		}
	}()
	req := &retryablehttp.Request{Request: (&http.Request{
		Method: c.method, URL: c.url, Host: cfg.host, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: c.header,
	}).WithContext(w.ctx)}
	if c.body.size > 0 { // net/http would use chunked encoding for an empty non-nil body
		if err := req.SetBody(retryablehttp.ReaderFunc(c.body.reader)); err != nil {
			return w.failed(err), nil
		}
		req.ContentLength = c.body.size
	}
	resp, err := w.retry.Do(req)
	if err == nil && w.ctx.Err() != nil {
		// A response that arrives after cancellation cannot be trusted: a handler that returns
		// because its client disconnected sends an implicit 200.
		_ = resp.Body.Close()
		err = context.Cause(w.ctx)
	}
	if err != nil {
		if context.Cause(w.ctx) == errTimeout {
			err = errTimeout
			w.x.closeIfSilent()
		}
		o := w.failed(err)
		o.Unsent = !w.x.connected()
		return o, nil
	}
	w.call.Progress()
	w.respHeader = resp.Header
	w.timer.Within(cfg.AnswerTimeout)
	o, respBody = w.readResponse(resp, c.needBody)
	if o.Verdict == sinks.Delivered && !c.body.sent() {
		o = w.failed(errTooEarly)
		o.Status = resp.StatusCode
	}
	return o, respBody
}

// shouldRetry reports whether to retry the request within this attempt; see the package comment. It
// is a retryablehttp.CheckRetry.
func (x *exchange) shouldRetry(ctx context.Context, resp *http.Response, err error) (bool, error) {
	again := false
	switch {
	case ctx.Err() != nil || x.retries == maxRetries || time.Since(x.started) > retryWindow:
	case err != nil:
		_, refused := errors.AsType[*proxyError](err)
		again, _ = retryablehttp.DefaultRetryPolicy(ctx, nil, err)
		again = again && !refused
	case x.sink.cfg.status.verdict(resp.StatusCode) != sinks.Retry:
	case resp.StatusCode == http.StatusBadGateway:
		again = true
	case resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") == "":
		now := time.Now().UnixNano()
		again = now-x.sink.last503.Swap(now) > int64(isolated503Gap)
	}
	if again {
		x.retries++
		if resp != nil { // draining the body could block forever
			_ = resp.Body.Close()
			resp.Body = http.NoBody
		}
	}
	return again, nil
}

// backoff is a retryablehttp.Backoff.
func backoff(_, _ time.Duration, n int, _ *http.Response) time.Duration {
	return time.Duration((0.75 + rand.Float64()/2) * float64(retryDelay<<n))
}

// readResponse converts a response to an outcome. It drains up to maxDrainBytes of the body so that
// the connection can be reused.
func (w *worker) readResponse(resp *http.Response, needBody needBodyFunc) (sinks.Outcome, []byte) {
	a := w.attempt
	defer resp.Body.Close()
	cfg := &a.sink.cfg
	o := sinks.Outcome{Verdict: cfg.status.verdict(resp.StatusCode), Status: resp.StatusCode}
	if o.Verdict == sinks.Delivered {
		if cfg.ExpectBody == "" && (needBody == nil || !needBody(resp.StatusCode)) {
			if resp.Body != http.NoBody { // the status decides, even if the body is truncated
				_, _ = io.CopyN(io.Discard, resp.Body, maxDrainBytes)
			}
			return a.checkExpected(o, resp, nil), nil
		}
		body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
		if err == nil && len(body) > maxResponseBytes {
			err = errors.New("the response is larger than 16 MiB")
		}
		if err != nil {
			o = a.failed(err)
			o.Status = resp.StatusCode
			return o, nil
		}
		o = a.checkExpected(o, resp, body)
		if needBody == nil || !needBody(resp.StatusCode) {
			body = nil
		}
		return o, body
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxTextBytes)) // a partial read is enough for a reason
	_, _ = io.CopyN(io.Discard, resp.Body, maxDrainBytes-maxTextBytes)
	o.RetryAfter = retryAfter(resp.Header, time.Now(), cfg.RetryAfterMax)
	reason := "HTTP " + strconv.Itoa(resp.StatusCode) + ": " + string(text)
	for _, secret := range w.secrets {
		if secret != "" {
			reason = strings.ReplaceAll(reason, secret, "[redacted]")
		}
	}
	o.Reason = a.reason(reason)
	return o, text
}

// checkExpected returns o, or a Hold if the response does not match ExpectHeader and ExpectBody.
// This catches captive portals and default pages, which return 200 for everything.
func (a *attempt) checkExpected(o sinks.Outcome, resp *http.Response, body []byte) sinks.Outcome {
	cfg := &a.sink.cfg
	name, value, hasValue := strings.Cut(cfg.ExpectHeader, ":")
	got := resp.Header.Values(strings.TrimSpace(name))
	ok := name == "" || len(got) > 0 && (!hasValue || got[0] == strings.TrimSpace(value))
	if ok && bytes.Contains(body, []byte(cfg.ExpectBody)) {
		return o
	}
	return sinks.Outcome{Verdict: sinks.Hold, Status: resp.StatusCode, Reason: a.reason(errUnexpected.Error())}
}

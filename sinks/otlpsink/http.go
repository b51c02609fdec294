//go:build !nootlp

package otlpsink

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/gzip"
	rpc "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/weir-agent/weir/internal/otlp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/setup"
)

// maxIdleConns is how many connections are kept open between requests.
const maxIdleConns = 32

type httpTransport struct {
	url         string
	pool        *http.Transport // it follows no redirects
	compressors *sync.Pool      // nil without compression
}

func newHTTP(u *url.URL, conf *tls.Config, conns *setup.Conns, compress bool) transport {
	t := &httpTransport{url: u.String(), pool: &http.Transport{
		DialContext: conns.Dial, TLSClientConfig: conf, TLSHandshakeTimeout: connectTimeout,
		Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: 30 * time.Second,
	}}
	if compress {
		t.compressors = &sync.Pool{New: func() any { return gzip.NewWriter(nil) }}
	}
	return t
}

func (t *httpTransport) close() { t.pool.CloseIdleConnections() }

func (t *httpTransport) send(ctx context.Context, r *request) sinks.Outcome {
	body, header := r.message, r.header.Clone()
	if t.compressors != nil {
		var packed bytes.Buffer
		w := t.compressors.Get().(*gzip.Writer)
		w.Reset(&packed)
		_, _ = w.Write(body) // a bytes.Buffer does not fail
		_ = w.Close()
		t.compressors.Put(w)
		body = packed.Bytes()
		header.Set("Content-Encoding", "gzip")
	}
	header.Set("Content-Type", otlp.TypeProtobuf)
	header.Set("User-Agent", "weir")
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	post, err := http.NewRequestWithContext(ctx, http.MethodPost, t.url+r.signal.Path, bytes.NewReader(body))
	if err != nil { // the error would quote the URL
		return sinks.Outcome{Verdict: sinks.Hold, Unsent: true, Reason: "sink.otlp.url is not valid"}
	}
	post.Header = header
	resp, err := t.pool.RoundTrip(post)
	if err == nil {
		defer resp.Body.Close()
		body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	}
	if err == nil {
		return httpOutcome(r, resp, body)
	}
	o := sinks.Outcome{Verdict: sinks.Retry, Unsent: !connected.Load(), Reason: err.Error()}
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		o.Verdict = sinks.Hold
	} else if strings.Contains(o.Reason, `malformed HTTP response "\x00`) { // a frame of HTTP/2
		o.Reason = `the receiver speaks only gRPC: set sink.otlp.protocol = "grpc"`
	}
	return o
}

func httpOutcome(r *request, resp *http.Response, body []byte) sinks.Outcome {
	code, kind := resp.StatusCode, resp.Header.Get("Content-Type")
	said := string(body[:min(len(body), 1024)])
	if st := new(rpc.Status); strings.HasPrefix(kind, otlp.TypeProtobuf) && proto.Unmarshal(body, st) == nil {
		said = st.Message
	}
	o := sinks.Outcome{Verdict: sinks.Reject, Status: code, Reason: fmt.Sprintf("HTTP %d: %s", code, said)}
	switch {
	case code/100 == 2 && strings.HasPrefix(kind, "text/html") && len(body) > 0:
		o.Verdict, o.Reason = sinks.Hold, "the answer is a web page, not an OTLP response: check sink.otlp.url"
	case code/100 == 2:
		return accepted(r, code, body, strings.HasPrefix(kind, otlp.TypeJSON))
	case code == 408, code == 429, code == 502, code == 503, code == 504:
		o.Verdict, o.RetryAfter = sinks.Retry, retryAfter(resp.Header.Get("Retry-After"))
	case code/100 == 3, code == 401, code == 403, code == 404, code == 405, code == 407, code == 415, code == 421:
		o.Verdict = sinks.Hold
	case code == 413:
		o.Verdict = sinks.Split
	}
	return o
}

// maxRetryAfter limits the delay that a receiver can ask for.
const maxRetryAfter = 5 * time.Minute

func retryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	at, _ := http.ParseTime(value) // the zero time is in the past
	return max(0, min(time.Until(at), maxRetryAfter))
}

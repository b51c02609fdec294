//go:build !nootlp

package otlpsink

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"
	rpc "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/weir-agent/weir/internal/format/otlp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/httpclient"
)

const (
	// maxIdleConns is how many connections are kept open between requests.
	maxIdleConns = 256
	// maxRetryAfter limits the delay that a receiver can ask for.
	maxRetryAfter = 5 * time.Minute
	// maxRemarkBytes is the length up to which an answer such as "OK" passes for an export response.
	maxRemarkBytes = 1 << 10
)

// newClient returns the client that sends requests over HTTP, and has the credentials for both protocols.
func newClient(o *Options, u *url.URL) (*httpclient.Client, error) {
	header := http.Header{}
	for name, value := range o.Headers {
		header.Set(name, value)
	}
	return httpclient.New(httpclient.Options{
		Login: o.login(), URL: u, Header: header, HeaderFiles: o.HeaderFiles,
		Secrets:  slices.Collect(maps.Values(o.Headers)),
		CertFile: o.CertFile, KeyFile: o.KeyFile, CAFile: o.CAFile,
		MaxIdle: maxIdleConns, DisableHTTP2: true,
		ConnectTimeout: connectTimeout, TLSTimeout: connectTimeout, Timeout: o.Timeout, AnswerTimeout: o.Timeout,
		IdleTimeout: 30 * time.Second, MaxConnectionAge: 5 * time.Minute, RetryAfterMax: maxRetryAfter,
	})
}

type httpTransport struct {
	url         *url.URL
	client      *httpclient.Client
	compressors *sync.Pool // nil without compression
}

func newHTTP(u *url.URL, client *httpclient.Client, compress bool) transport {
	t := &httpTransport{url: u, client: client}
	if compress {
		t.compressors = &sync.Pool{New: func() any { return gzip.NewWriter(nil) }}
	}
	return t
}

func (t *httpTransport) close() {} // the sink closes the client

func (t *httpTransport) renew() { t.client.Renew() }

func (t *httpTransport) send(_ context.Context, w *httpclient.Worker, r *request) sinks.Outcome {
	body, header := r.message, r.header.Clone()
	if t.compressors != nil {
		body = t.compress(body)
		header.Set("Content-Encoding", "gzip")
	}
	header.Set("Content-Type", otlp.TypeProtobuf)
	header.Set("User-Agent", "weir")
	to := *t.url
	to.RawPath = to.EscapedPath() + r.signal.Path
	to.Path += r.signal.Path
	o, answer := w.Send(httpclient.Call{
		Method: http.MethodPost, URL: &to, Header: header, Body: httpclient.NewOwnedBody(body),
		NeedBody: func(int) bool { return true },
	})
	kind := strings.ToLower(w.ResponseHeader.Get("Content-Type"))
	switch {
	case o.Verdict == sinks.Delivered:
		return successOutcome(r, o.Status, kind, answer)
	case o.TimedOut:
		o.Reason = errTimeout.Error()
	case strings.Contains(o.Reason, `malformed HTTP response "\x00`): // a frame of HTTP/2
		o.Reason = `the receiver speaks only gRPC: set sink.otlp.protocol = "grpc"`
	case len(answer) > 0:
		o.Reason = fmt.Sprintf("HTTP %d: %s", o.Status, errorText(kind, answer))
	}
	return o
}

func (t *httpTransport) compress(body []byte) []byte {
	var packed bytes.Buffer
	w := t.compressors.Get().(*gzip.Writer)
	defer t.compressors.Put(w)
	w.Reset(&packed)
	_, _ = w.Write(body) // a bytes.Buffer does not fail
	_ = w.Close()
	return packed.Bytes()
}

func errorText(kind string, answer []byte) string {
	var status rpc.Status
	if strings.HasPrefix(kind, otlp.TypeProtobuf) && proto.Unmarshal(answer, &status) == nil {
		return status.Message
	}
	return string(answer)
}

// successOutcome holds delivery if an answer with a status of success cannot mean one.
func successOutcome(r *request, status int, kind string, answer []byte) sinks.Outcome {
	inJSON := json.Valid(answer)
	hold := sinks.Outcome{Verdict: sinks.Hold, Status: status}
	switch {
	case strings.HasPrefix(kind, "text/html") && len(answer) > 0:
		hold.Reason = "the answer is a web page, not an OTLP response: check sink.otlp.url"
	case inJSON && reportsError(answer):
		hold.Reason = fmt.Sprintf("HTTP %d with an error: %.1000s", status, answer)
	case len(answer) > maxResponseBytes, len(answer) > maxRemarkBytes && !r.signal.IsResponse(answer, inJSON):
		hold.Reason = fmt.Sprintf("the answer of %d bytes is no OTLP response: check sink.otlp.url", len(answer))
	default:
		return accepted(r, status, answer, inJSON)
	}
	return hold
}

func reportsError(answer []byte) bool {
	var said struct{ Error, Errors json.RawMessage }
	_ = json.Unmarshal(answer, &said) // another value has no such members
	nothing := []string{"", "null", "false", "0", `""`, "[]", "{}"}
	return !slices.Contains(nothing, string(said.Error)) || !slices.Contains(nothing, string(said.Errors))
}

//go:build !nootlp

package otlpsink

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/patience"
	"github.com/weir-agent/weir/sinks/setup"
)

// Built reports whether this build includes the sink.
const Built = true

const (
	connectTimeout = 10 * time.Second
	// maxResponseBytes limits what is read of a response.
	maxResponseBytes = 4 << 20
)

var errTimeout = errors.New("the receiver did not answer within sink.otlp.timeout")

// transport is one of the two protocols.
type transport interface {
	// send makes one attempt. The reason of its outcome is not yet cleaned.
	send(ctx context.Context, r *request) sinks.Outcome
	close()
}

// Sink is the OTLP sink. It is safe for concurrent use.
type Sink struct {
	set       Options
	conns     *setup.Conns
	transport transport
	pending   atomic.Int64 // bytes in flight
}

var _ sinks.Sink = (*Sink)(nil)

// New validates o and returns a sink without connecting.
func New(o Options) (*Sink, error) {
	u, err := o.complete()
	if err != nil {
		return nil, err
	}
	s := &Sink{set: o, conns: setup.NewConns(connectTimeout)}
	conf, err := o.files().Config()
	if err == nil {
		_, err = s.headers()
	}
	if err != nil {
		return nil, &setup.ConfigError{Section: section, Err: err}
	}
	if o.CertFile != "" {
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			fresh, err := o.files().Config()
			if err != nil {
				return nil, &setup.ConfigError{Section: section, Err: err}
			}
			return &fresh.Certificates[0], nil
		}
	}
	if o.Protocol == ProtocolHTTP {
		s.transport = newHTTP(u, conf, s.conns, o.Compression == "gzip")
	} else if s.transport, err = newGRPC(u, conf, s.conns, o.Compression == "gzip"); err != nil {
		return nil, fmt.Errorf("%s.url: %w", section, err)
	}
	return s, nil
}

// Close closes every connection. It may be called more than once.
func (s *Sink) Close() error {
	s.conns.Close()
	s.transport.close()
	return nil
}

// headers returns the configured headers. It reads their files each time, so a new secret needs no reload.
func (s *Sink) headers() (http.Header, error) {
	h := http.Header{}
	for name, value := range s.set.Headers {
		h.Set(name, value)
	}
	read := func(key, name, prefix string, secret setup.Secret) error {
		value, err := secret.Read()
		if value = strings.TrimSpace(value); err == nil && !isPrintable(value) {
			err = errors.New("the value is not printable ASCII")
		}
		if h.Set(name, prefix+value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		return nil
	}
	var err error
	for name, file := range s.set.HeaderFiles {
		err = errors.Join(err, read("header_files", name, "", setup.Secret{File: file}))
	}
	if s.set.token().Set() {
		err = errors.Join(err, read("token_file", "Authorization", "Bearer ", s.set.token()))
	}
	return h, err
}

// Deliver merges the records of b into requests, and makes one attempt at each. See sinks.Sink.
func (s *Sink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	configured, err := s.headers()
	if err != nil {
		reason := sinks.CleanReason(section + "." + err.Error())
		return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Hold, Unsent: true, Reason: reason})
	}
	ctx, attempt := patience.Begin(ctx, s, s.set.Timeout, errTimeout)
	defer attempt.End()
	attempt.Share(s.conns.All, &s.pending, b)
	out := make([]sinks.Outcome, len(b.Records))
	var senders errgroup.Group
	senders.SetLimit(s.set.Concurrency)
	for r := range merge(b.Records, s.set.MergeBytes, out) {
		senders.Go(func() error {
			maps.Copy(r.header, configured)
			o := s.send(ctx, r)
			if o.Status != 0 || o.Verdict != sinks.Retry {
				attempt.Answered()
			}
			for _, i := range r.records {
				out[i] = o
			}
			return nil
		})
	}
	_ = senders.Wait() // always nil
	if s.set.Protocol == ProtocolGRPC && errors.Is(context.Cause(ctx), errTimeout) {
		for _, c := range s.conns.All() { // gRPC would keep using a connection that has gone silent
			c.Close()
		}
	}
	return out
}

func (s *Sink) send(ctx context.Context, r *request) sinks.Outcome {
	o := sinks.Outcome{Verdict: sinks.Retry, Unsent: true}
	if ctx.Err() == nil {
		o = s.transport.send(ctx, r)
	}
	if o.Verdict == sinks.Delivered {
		return o
	}
	if o.Verdict == sinks.Retry && ctx.Err() != nil {
		o.Status, o.Reason = 0, context.Cause(ctx).Error()
	}
	var secrets []string // the receiver may quote a header
	for _, values := range r.header {
		for _, v := range values {
			secrets = append(secrets, v[strings.LastIndexByte(v, ' ')+1:])
		}
	}
	o.Reason = sinks.CleanReason(r.signal.Path+": "+o.Reason, secrets...)
	return o
}

// accepted returns the outcome of a successful response. The protocol forbids resending after a
// partial success, and does not say which items were discarded, so all of r is kept as dead letters.
func accepted(r *request, status int, response []byte, inJSON bool) sinks.Outcome {
	items, why := r.signal.Rejected(response, inJSON)
	if items == 0 {
		return sinks.Outcome{Verdict: sinks.Delivered, Status: status}
	}
	return sinks.Outcome{
		Verdict: sinks.Reject, Isolated: true, Status: status,
		Reason: fmt.Sprintf("the receiver discarded %d items of %d merged requests, and has the rest: %s", items,
			len(r.records), why),
	}
}

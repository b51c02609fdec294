//go:build !nootlp

package otlpsink

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/format/otlp"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// request is one export request to send.
type request struct {
	signal  otlp.Signal
	header  http.Header
	tenant  string   // for the reason of a failure; may be empty
	message []byte   // in protobuf
	parts   [][]byte // of message, one for each record
	records []int    // the indexes in the batch of the records that it consists of
}

// merge returns the requests that deliver records. Records are merged, up to limit bytes, if they have
// the same signal and headers. It sets the outcomes in out of those that cannot be sent.
func (s *Sink) merge(ctx context.Context, records []record.Record, limit int, out []sinks.Outcome) iter.Seq[*request] {
	return func(yield func(*request) bool) {
		open, size := map[string]*request{}, 0 // the limit is for all together, which bounds memory
		// Neighbours mostly share their head, and then go into the same request.
		var head *record.Request
		var into *request
		flush := func() bool {
			for key, r := range open {
				delete(open, key)
				r.message = bytes.Join(r.parts, nil) // a request is one repeated field
				r.parts = nil
				if !yield(r) {
					return false
				}
			}
			size = 0
			into = nil
			return true
		}
		var r record.Record
		for i := range records {
			r = records[i]
			signal, message, err := s.decode(ctx, &r)
			if err != nil {
				out[i] = sinks.Outcome{Verdict: sinks.Reject, Isolated: true, Reason: sinks.CleanReason(err.Error())}
				continue
			}
			if size+len(message) > limit && !flush() {
				return
			}
			size += len(message)
			if into == nil || r.Request != head {
				head = r.Request
				into = requestFor(open, signal, head)
			}
			into.parts = append(into.parts, message)
			into.records = append(into.records, i)
		}
		flush()
	}
}

// requestFor returns the open request for records with a head, which may be nil. It adds one if there is none.
func requestFor(open map[string]*request, signal otlp.Signal, head *record.Request) *request {
	header := http.Header{}
	if head != nil {
		header = passedOn(head.Header)
	}
	key := keyOf(signal, header)
	if open[key] == nil {
		open[key] = &request{signal: signal, header: header, tenant: tenantOf(header)}
	}
	return open[key]
}

// decode opens r. It returns the export request in it, or else one that has the record as a log record.
func (s *Sink) decode(ctx context.Context, r *record.Record) (otlp.Signal, []byte, error) {
	if err := opening.OpenRequest(r); err != nil {
		return otlp.Signal{}, nil, err
	}
	opening.OpenRow(r)
	if signal, ok := otlp.SignalOfRequest(r.Request); ok {
		message, err := signal.Message(r.Request.Header, r.Payload, opening.ReserveIn(ctx))
		return signal, message, err
	}
	if r.Request != nil {
		path, _, _ := strings.Cut(r.Request.Target, "?")
		return otlp.Signal{}, nil,
			fmt.Errorf(`%.96s is no OTLP path: route it to another sink, or give its source format = "lines"`, path)
	}
	logs, _ := otlp.SignalOf("/v1/logs")
	return logs, logRequest(s.fields.Open(r, 0)), nil
}

// passedOn returns the stored headers that are sent to the receiver.
func passedOn(stored http.Header) http.Header {
	header := http.Header{}
	maps.Copy(header, stored)
	maps.DeleteFunc(header, func(name string, _ []string) bool {
		return isOwnHeader(name) || describesHop(name) || name == storedhttp.Listed
	})
	return header
}

// tenantOf describes the tenant that a sender has named.
func tenantOf(header http.Header) string {
	if tenant := otlp.Tenant(header); tenant != "" {
		return fmt.Sprintf(" of tenant %.64q", tenant)
	}
	return ""
}

// keyOf returns what requests have in common that can be merged.
func keyOf(signal otlp.Signal, header http.Header) string {
	return fmt.Sprintf("%s %q", signal.Path, header)
}

func streamOf(stored *record.Request) sinks.Stream {
	signal, ok := otlp.SignalOfRequest(stored)
	if !ok {
		return sinks.Stream{}
	}
	return sinks.Stream{Key: keyOf(signal, passedOn(stored.Header)), Ordered: isMetrics(signal)}
}

func isMetrics(signal otlp.Signal) bool { return signal.Path == "/v1/metrics" }

// describesHop reports whether a header is about one request on its way to weir. It would be wrong on
// a merged request.
func describesHop(name string) bool {
	return slices.ContainsFunc([]string{
		"Traceparent", "Tracestate", "Baggage", "B3", "X-B3-", "X-Request-Id", "X-Forwarded-", "Forwarded", "Via",
		"X-Real-Ip", "X-Envoy-", "Date", "Idempotency-Key",
	}, func(known string) bool {
		return name == known || strings.HasSuffix(known, "-") && strings.HasPrefix(name, known)
	})
}

// check implements sinks.Abilities.Check.
func (s *Sink) check(ctx context.Context, _ int, r *record.Record) string {
	opened := *r
	if _, _, err := s.decode(ctx, &opened); err != nil {
		return err.Error()
	}
	return ""
}

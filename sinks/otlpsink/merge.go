//go:build !nootlp

package otlpsink

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/otlp"
	"github.com/weir-agent/weir/internal/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// maxMessageBytes limits a stored request once it is decompressed.
	maxMessageBytes = 64 << 20
	// maxJSONCost limits the memory for converting one request from JSON.
	maxJSONCost = 256 << 20
)

// request is one export request to send.
type request struct {
	signal  otlp.Signal
	header  http.Header
	message []byte // in protobuf
	records []int  // the indexes in the batch of the records that it consists of
}

// merge returns the requests that deliver records. Records are merged, up to limit bytes, if they have
// the same signal and headers. It sets the outcomes in out of those that cannot be sent.
func merge(records []record.Record, limit int, out []sinks.Outcome) iter.Seq[*request] {
	return func(yield func(*request) bool) {
		open, size := map[string]*request{}, 0 // the limit is for all together, which bounds memory
		flush := func() bool {
			for key, r := range open {
				if delete(open, key); !yield(r) {
					return false
				}
			}
			size = 0
			return true
		}
		for i := range records {
			r, err := decode(records[i].Payload)
			if err != nil {
				out[i] = sinks.Outcome{Verdict: sinks.Reject, Isolated: true, Reason: sinks.CleanReason(err.Error())}
				continue
			}
			if size+len(r.message) > limit && !flush() {
				return
			}
			size += len(r.message)
			key := fmt.Sprintf("%s %q", r.signal.Path, r.header)
			if earlier := open[key]; earlier != nil {
				earlier.message = append(earlier.message, r.message...) // a request is one repeated field
			} else {
				open[key] = r
			}
			open[key].records = append(open[key].records, i)
		}
		flush()
	}
}

// decode returns the request in a record.
func decode(payload []byte) (*request, error) {
	if !storedhttp.Is(payload) {
		return nil, errors.New("the record is no OTLP request: route its source to another sink")
	}
	stored, err := storedhttp.Decode(payload)
	if err != nil {
		return nil, err
	}
	path, _, _ := strings.Cut(stored.Target, "?")
	signal, ok := otlp.SignalOf(path)
	if !ok {
		return nil, fmt.Errorf("%.96s is no OTLP path: route it to another sink", path)
	}
	message, err := decompress(stored)
	switch {
	case err != nil:
	case !strings.HasPrefix(stored.Header.Get("Content-Type"), otlp.TypeJSON):
		err = signal.Check(message)
	case otlp.JSONCost(message) > maxJSONCost:
		err = errors.New("the JSON has too many objects")
	default:
		message, err = signal.FromJSON(message)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", signal.Path, err)
	}
	header := http.Header{}
	maps.Copy(header, stored.Header)
	maps.DeleteFunc(header, func(name string, _ []string) bool { return isOwnHeader(name) || describesHop(name) })
	return &request{signal: signal, header: header, message: message}, nil
}

func decompress(stored *storedhttp.Request) ([]byte, error) {
	in, err := storedhttp.Decompress(stored.Body, stored.Header.Get("Content-Encoding"))
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	if n, err := out.ReadFrom(io.LimitReader(in, maxMessageBytes+1)); err != nil {
		return nil, err
	} else if n > maxMessageBytes {
		return nil, fmt.Errorf("the decompressed body is larger than %d MiB", maxMessageBytes>>20)
	}
	return out.Bytes(), nil
}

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

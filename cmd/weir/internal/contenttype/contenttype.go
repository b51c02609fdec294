// Package contenttype notices JSON that is sent without a JSON Content-Type. No response reveals that mistake
// reliably: Express, for example, skips the body and can still answer with success.
package contenttype

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// Unset is the advice for JSON that is sent with the default Content-Type.
	Unset = "JSON is sent as application/octet-stream, which most web frameworks do not parse. " +
		`Set content_type = "application/json" under [sink.http]`
	// Unsupported is the advice for the status 415.
	Unsupported = "the endpoint does not accept the Content-Type or the compression of the request. " +
		`For JSON, set content_type = "application/json" under [sink.http]`
)

// Watch returns a sink that delivers to next, and calls found before it passes on the first JSON object or array.
func Watch(next sinks.Sink, found func()) sinks.Sink { return &watcher{Sink: next, found: found} }

type watcher struct {
	sinks.Sink
	found func()
	done  atomic.Bool
}

func (w *watcher) Abilities() sinks.Abilities { return sinks.AbilitiesOf(w.Sink) }

func (w *watcher) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	hasJSON := !w.done.Load() && slices.ContainsFunc(b.Records, isJSON)
	if hasJSON && w.done.CompareAndSwap(false, true) {
		w.found()
	}
	return w.Sink.Deliver(ctx, b)
}

func isJSON(r record.Record) bool {
	if r.Request != nil { // a stored request keeps its sender's Content-Type
		return false
	}
	text := bytes.TrimSpace(r.Payload)
	isContainer := len(text) > 0 && (text[0] == '{' || text[0] == '[')
	return isContainer && json.Valid(text)
}

package daemon

import (
	"context"

	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/wab/record"
)

// hubBacklog implements weidasource.Backlog.
type hubBacklog struct {
	storage *storage
	sinks   *sinkSet
}

func (b hubBacklog) Visit(ctx context.Context, visit func(*record.Record)) error {
	return b.storage.engine.VisitUndelivered(ctx, b.storage.records.IsForwarded, func(stored *record.Record) {
		r := *stored
		r.Payload = opening.FromEnvelope(r.Payload) // The hub reads only the envelope.
		visit(&r)
	})
}

func (b hubBacklog) EndLinger() { b.sinks.endLinger() }

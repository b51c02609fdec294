package daemon

import (
	"context"

	"github.com/weir-agent/weir/wab/record"
)

// hubBacklog implements weidasource.Backlog.
type hubBacklog struct {
	storage *storage
	sinks   *sinkSet
}

func (b hubBacklog) Visit(ctx context.Context, visit func(*record.Record)) error {
	return b.storage.engine.VisitUndelivered(ctx, b.storage.records.IsForwarded, visit)
}

func (b hubBacklog) EndLinger() { b.sinks.endLinger() }

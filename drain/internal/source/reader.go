package source

import (
	"slices"

	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// shardReader reads the records that a sink needs.
type shardReader struct {
	*wab.Reader
	shard    rerouting // nil if the sink has received none of the records
	received uint64    // records left out because it has
}

// Others counts the records that were left out.
func (r *shardReader) Others() uint64 { return r.Reader.Others() + r.received }

// Next is like wab.Reader.Next.
func (r *shardReader) Next(dst []record.Record, maxRecords, maxBytes int, end wab.Position) ([]record.Record, error) {
	for had := len(dst); ; {
		rewound := r.shard != nil && r.shard.Rewound(r.Position())
		all, err := r.Reader.Next(dst, maxRecords, maxBytes, end)
		if !rewound || len(all) == had {
			return all, err
		}
		spans, i := spansOf(all[had:], r.Position()), -1
		kept := slices.DeleteFunc(all[had:], func(rec record.Record) bool {
			i++
			return r.shard.Received(rec.Source, spans[i].From)
		})
		r.received += uint64(len(spans) - len(kept))
		if dst = all[:had+len(kept)]; len(kept) > 0 || err != nil || end == (wab.Position{}) {
			return dst, err
		}
	}
}

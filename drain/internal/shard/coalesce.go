package shard

import (
	"slices"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/window"
	"github.com/weir-agent/weir/internal/delivery/order"
)

// coalesce returns p with the next records of its lane, up to a whole batch. At a hub, a batch has only a few records
// of each sender, and a sender has one call at a time. So calls that ended with their batch would stay small.
func (w *pending) coalesce(p *subBatch, limit pace.Size) *subBatch {
	if p.lane.Rule().Key != order.Sender || !w.mayCoalesce(p) || p.Len() >= limit.Records {
		return p
	}
	size := p.Size()
	room := pace.Size{
		Records: min(limit.Records, w.router.Batch.Records) - size.Records,
		Bytes:   min(limit.Bytes, w.router.Batch.Bytes) - size.Bytes,
	}
	joined := p.Slice(0, p.Len()) // it has no spare capacity, so an append copies it
	later := slices.Clone(w.outbox.all[slices.Index(w.outbox.all, p)+1:])
	for _, next := range later {
		if next.lane != p.lane {
			continue
		}
		if !w.mayCoalesce(next) || room.Records <= 0 || len(next.Records[0].Payload) > room.Bytes {
			break
		}
		taken := next.Slice(0, next.Fitting(room))
		joined.Records = append(joined.Records, taken.Records...)
		joined.Spans = append(joined.Spans, taken.Spans...)
		w.outbox.replace(next, next.part(next.Slice(taken.Len(), next.Len())))

		room.Records -= taken.Len()
		room.Bytes -= taken.Size().Bytes
		memory := window.MemoryOf(taken)
		next.batch.Charge(-memory)
		p.batch.Charge(memory)
		if taken.Len() < next.Len() {
			break
		}
	}
	whole := p.part(joined)
	w.outbox.replace(p, whole)
	return whole
}

// mayCoalesce reports whether p has never been sent, and has come from the batcher.
func (w *pending) mayCoalesce(p *subBatch) bool {
	untried := p.stage == ready && p.tries+p.earlierTries == 0 && !p.overflowed
	return untried && !p.batch.Unsaved() && w.tracker.HasRead(p.Start())
}

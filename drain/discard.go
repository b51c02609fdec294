package drain

import (
	"context"
	"errors"
	"math"

	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

// discardRequest is a call to Discard that a worker has taken on.
type discardRequest struct {
	to      wab.Position
	records uint64     // set before result
	result  chan error // capacity 1
}

// Discard gives up the oldest records of the backlog, until about keepBytes of it are left. It cancels
// the requests in flight, so some of those records may have arrived. It returns their number, which
// ShardStats.Discarded also counts. Dead letters stay. It must be called while Run is running.
func (d *Drain) Discard(ctx context.Context, keepBytes int64) (records uint64, err error) {
	shards := d.shards
	stats, total := make([]wab.Stats, len(shards)), int64(0)
	for i, w := range shards {
		stats[i] = w.origin.shard.Stats()
		total += stats[i].BacklogBytes
	}
	for i, w := range shards {
		if stats[i].BacklogRecords == 0 || keepBytes > 0 && total <= keepBytes {
			continue
		}
		share := float64(stats[i].BacklogBytes) / float64(max(total, 1))
		to := w.origin.newest(int64(share*float64(keepBytes)), stats[i].Committed)
		r := &discardRequest{to: to, result: make(chan error, 1)}
		select {
		case w.discards <- func() { w.discarding = r }:
		case <-ctx.Done():
			return records, errors.Join(err, ctx.Err())
		}
		select {
		case failed := <-r.result:
			records, err = records+r.records, errors.Join(err, failed)
		case <-ctx.Done():
			return records, errors.Join(err, ctx.Err())
		}
	}
	return records, err
}

// newest returns the position after which about that many bytes follow. It is not after end.
func (o *shardOrigin) newest(bytes int64, end wab.Position) wab.Position {
	if bytes == 0 {
		return end
	}
	segments := o.shard.SegmentStates(math.MaxInt)
	for i := len(segments) - 1; i >= 0; i-- {
		seg := segments[i]
		if seg.Bytes > bytes {
			kept := uint64(math.Ceil(float64(seg.Records) * float64(bytes) / float64(seg.Bytes)))
			return first(wab.Position{Segment: seg.Number, Index: seg.Records + 1 - kept}, end)
		}
		bytes -= seg.Bytes
	}
	return wab.Position{}
}

// discard moves the cursor as r asks. No session is running.
func (w *shardWorker) discard(r *discardRequest) {
	o := w.origin
	at, _ := o.shard.Cursor()
	if !at.Before(r.to) {
		r.result <- nil
		return
	}
	finished := tally.Union(o.shard.Finished())
	unfinished := tally.Ranges{{From: at, To: r.to}}.Without(finished)
	gaps := o.layout().within(unfinished)
	others := o.others(gaps)
	r.records = uint64(gaps.count()) - others
	// Count them first, so that no status shows an empty backlog without them.
	w.meter.update(func(st *ShardStats) {
		st.Discarded, st.Skipped = st.Discarded+r.records, st.Skipped+others
		st.Confirmed, st.Read = r.to, r.to
	})
	o.oldMarks = nil
	o.confirm(r.to, nil, finished.After(r.to),
		tally.Outcome{Kind: tally.Discarded, Records: r.records, Ranges: unfinished})
	r.result <- o.storeCursor()
}

// others counts the records in l that the sink does not need. Those that cannot be read are left out.
func (o *shardOrigin) others(l layout) (n uint64) {
	for _, r := range l {
		reader := o.reader(r.From)
		for more := !o.opts.sources().All() || reader.shard != nil; more; {
			records, err := reader.Next(nil, o.opts.BatchRecords, o.opts.BatchBytes, r.To)
			more = err == nil && len(records) > 0
		}
		n += reader.Others()
		reader.Close() // read-only
	}
	return n
}

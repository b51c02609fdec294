package drain

import (
	"context"
	"fmt"
	"math"
	"path"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/policy"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segfile"
)

// origin supplies a worker's records and stores their outcomes. It is a shard of the log, or the
// dead letters that are due.
type origin interface {
	// open returns a feed that starts at the cursor, and what is finished after the cursor.
	open() (f feed, at wab.Position, finished ranges)
	// confirm reports that all records before at are finished, and so are those in finished. marks
	// are the ends of the batches after at. It does not retain finished.
	confirm(at wab.Position, marks []wab.Position, finished ranges)
	// storeCursor makes the last confirm durable.
	storeCursor() error
	// layout lists the records that there are.
	layout() layout
	// read returns the first records in r, up to limit. It may be called while the feed runs.
	read(r wab.Range, limit policy.Size) (items, error)
	// park returns the letter to store for a record that the policy parked, and false if the store
	// has that already.
	park(l deadletter.Letter, o policy.Outcome, a policy.Action, w policy.Witness) (deadletter.Letter, bool)
	// store durably stores letters. It lets go of records, which include theirs.
	store(ctx context.Context, letters []deadletter.Letter, records []record.Record) error
	// settle removes the letters of records that were delivered.
	settle(ctx context.Context, records []record.Record) error
}

// aheadShard is a Shard that lets the drain work ahead of the cursor.
type aheadShard interface {
	Finished() []wab.Range
	ConfirmRanges(pos wab.Position, marks []wab.Position, finished []wab.Range)
	SegmentStates(limit int) []wab.SegmentState
}

var _ aheadShard = (*wab.Shard)(nil)

// shardOrigin is the origin backed by a log shard.
type shardOrigin struct {
	shard  Shard
	number int
	dead   *deadletter.Store
	opts   *Options
	news   *news
	flush  context.Context // done once Flush has been called
	// oldMarks are the ends of a previous run's batches. They remain cursor marks until those
	// batches are admitted again.
	oldMarks []wab.Position
}

func (o *shardOrigin) open() (feed, wab.Position, ranges) {
	at, marks := o.shard.Cursor()
	o.oldMarks = marks
	f := &shardFeed{number: o.number, opts: o.opts, flush: o.flush, reader: o.reader(at), marks: marks, end: at}
	var finished ranges
	if s, ok := o.shard.(aheadShard); ok {
		f.finished = s.Finished()
		finished.add(f.finished...)
	}
	return f, at, finished
}

func (o *shardOrigin) reader(from wab.Position) *shardReader {
	r := &shardReader{Reader: o.shard.NewReader(from)}
	r.OnlySet(o.opts.sources())
	if s, ok := o.shard.(reroutedShard); ok && s.Rewound(from) {
		r.shard = s
	}
	return r
}

func (o *shardOrigin) confirm(at wab.Position, marks []wab.Position, finished ranges) {
	newest := at
	if len(marks) > 0 {
		newest = marks[len(marks)-1]
	}
	for len(o.oldMarks) > 0 && !newest.Before(o.oldMarks[0]) {
		o.oldMarks = o.oldMarks[1:]
	}
	marks = append(marks, o.oldMarks...)
	if s, ok := o.shard.(aheadShard); ok {
		s.ConfirmRanges(at, marks, finished)
	} else {
		o.shard.Confirm(at, marks)
	}
}

func (o *shardOrigin) storeCursor() error { return o.shard.StoreCursor() }

func (o *shardOrigin) layout() (l layout) {
	end := o.shard.Stats().Committed
	segments := []wab.SegmentState{{Number: end.Segment, Records: end.Index}}
	if s, ok := o.shard.(aheadShard); ok {
		segments = s.SegmentStates(math.MaxInt)
	}
	for _, seg := range segments {
		from := wab.Position{Segment: seg.Number, Index: 1}
		if to := first(wab.Position{Segment: seg.Number, Index: seg.Records + 1}, end); from.Before(to) {
			l = append(l, wab.Range{From: from, To: to})
		}
	}
	return l
}

func (o *shardOrigin) read(r wab.Range, limit policy.Size) (items, error) {
	reader := o.reader(r.From)
	defer reader.Close() // read-only
	records, err := reader.Next(nil, limit.Records, limit.Bytes, r.To)
	it := items{shard: o.number, records: records, spans: spansOf(records, wab.Position{})}
	if n := len(records); n > 0 {
		it.spans[n-1].To = wab.Position{Segment: it.spans[n-1].From.Segment, Index: records[n-1].Index + 1}
	}
	return it, err
}

// spansOf returns the spans of records that were read one after the other, up to end.
func spansOf(records []record.Record, end wab.Position) []wab.Range {
	spans := make([]wab.Range, len(records))
	var address string
	var name segfile.Name
	for i := len(records) - 1; i >= 0; i-- {
		if records[i].Segment != address {
			address = records[i].Segment
			name, _ = segfile.ParseName(path.Base(address)) // the log made it
		}
		spans[i] = wab.Range{From: wab.Position{Segment: name.Number, Index: records[i].Index}, To: end}
		end = spans[i].From
	}
	return spans
}

func (o *shardOrigin) park(l deadletter.Letter, _ policy.Outcome, _ policy.Action, _ policy.Witness,
) (deadletter.Letter, bool) {
	l.Parked = true
	return l, true
}

// letterOverhead is more than the store charges for a letter besides its payload.
const letterOverhead = 2 << 10

func (o *shardOrigin) store(ctx context.Context, letters []deadletter.Letter, _ []record.Record) error {
	st := o.dead.Stats()
	for i := range letters {
		st.Bytes += int64(len(letters[i].Payload)) + letterOverhead
	}
	if len(letters) > 1 && st.Bytes > st.MaxBytes { // Add would not say which of them it has stored
		return fmt.Errorf("%w: the limit is %d bytes: requeue or drop letters, or raise the limit", deadletter.ErrFull,
			st.MaxBytes)
	}
	defer o.news.lettersChanged()
	return o.dead.Add(ctx, letters...)
}

func (o *shardOrigin) settle(context.Context, []record.Record) error { return nil }

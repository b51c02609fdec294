package segfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/storage/batchhash"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// Position is a place between records: the next record to read is Index (1-based)
// of segment number Segment, or the first one after it. The zero Position is before all records.
type Position struct {
	Segment uint64
	Index   uint64
}

// Before reports whether p is before q.
func (p Position) Before(q Position) bool {
	return p.Segment < q.Segment || p.Segment == q.Segment && p.Index < q.Index
}

// Shard provides the segments that a Reader reads.
type Shard interface {
	// From returns the first segment at or after pos, or nil.
	From(pos Position) Segment
	// Await blocks until a record at or after pos is committed.
	Await(ctx context.Context, pos Position) error
}

// Segment is one segment of a shard. Values that refer to the same segment must compare equal.
type Segment interface {
	State() State
	// Open opens the file. The error is fs.ErrNotExist if it is gone.
	Open() (vfs.File, error)
	// Recent fills b with the bytes at off if they are in memory.
	Recent(b []byte, off int64) bool
	// ReadFailed records a read error, and reports whether to skip the unreadable parts.
	ReadFailed(err error) (partial bool)
	// ReadRecovered records that a read succeeded after a failure.
	ReadRecovered()
	// Report records damage. file is nil if it could not be opened.
	Report(file vfs.File, d Damage)
}

// State is a snapshot of a segment.
type State struct {
	// Last is the latest append time. It stands in for a time lost with a damaged group header,
	// because an earlier guess could expire the record.
	Last int64

	Number  uint64
	Address string
	Size    int64 // file size
	// End is the read limit, which is before the first record awaiting its sync. Index is the last
	// record before End. Final means that neither will change.
	End    int64
	Index  uint64
	Final  bool
	Synced int64 // offset up to which the file is known to be synced

	Clocks Clocks
	Nonce  uint64
	Codec  *segment.Codec
	Unread bool // recovery could not read it yet
	// Unusable means that neither the header nor any group verifies.
	Unusable bool
	Partial  bool // skip the unreadable parts
	Failing  bool // the last read failed
}

// Reader reads a shard's committed records in order, from both sealed and active segments, and
// skips damage. It is not safe for concurrent use.
type Reader struct {
	shard    Shard
	pos      Position
	seg      Segment // nil while none is open
	state    State   // last snapshot of seg
	w        Window
	pending  segment.Item // record read but not yet returned; Kind is End if there is none
	failing  bool         // the last read failed
	reported Segment      // the last segment reported as completely unreadable
	locked   *Damage      // skipped groups that lack a key and are not reported yet; nil outside peek
	ids      batchhash.Batch
	only     record.SourceSet
	others   uint64 // number of records filtered out by only
}

// NewReader returns a reader whose first record is the first one at or after from.
func NewReader(s Shard, from Position) *Reader { return &Reader{shard: s, pos: from} }

// OnlySet makes the reader skip records from other sources. Call it before Next.
func (r *Reader) OnlySet(sources record.SourceSet) { r.only = sources }

// Others returns the number of records skipped because of Only.
func (r *Reader) Others() uint64 { return r.others }

// Position returns the position after the last record that Next returned or skipped.
func (r *Reader) Position() Position { return r.pos }

// Close releases the open file. The reader must not be used afterwards.
func (r *Reader) Close() error {
	if r.w.File == nil {
		return nil
	}
	err := r.w.File.Close()
	r.w.File = nil
	return err
}

// Next appends committed records to dst, up to maxRecords records and maxBytes of payload. The
// first record may exceed maxBytes. If end is not zero, Next stops before it. The caller owns the
// payloads.
//
// Next does not wait for new records. It returns no records and a nil error if the reader has
// caught up, has reached end, or has skipped many records from other sources.
//
// Damage is skipped, counted and quarantined. An error means that a read failed, which is not
// damage: retry after a pause. After wab.Options.ReadTimeout, Next skips the unreadable parts.
func (r *Reader) Next(dst []record.Record, maxRecords, maxBytes int, end Position) ([]record.Record, error) {
	first := len(dst)
	dst, err := r.read(dst, maxRecords, maxBytes, end)
	for i := first; i < len(dst); i++ {
		added := &dst[i]
		r.ids.AddID(&added.ID, added.Segment, added.Index, added.Payload)
	}
	r.ids.Flush()
	r.w.dropLargeBuffer()
	return dst, err
}

// read is Next without the ids.
func (r *Reader) read(dst []record.Record, maxRecords, maxBytes int, end Position) ([]record.Record, error) {
	first := len(dst)
	bytes := 0
	others := r.others
	for len(dst)-first < maxRecords {
		if end == (Position{}) && r.others-others >= maxFiltered {
			return dst, nil // so that the caller can confirm them
		}
		it, err := r.peek(end)
		if err != nil || it.Kind != segment.Record {
			return dst, err
		}
		if n := len(it.Payload); r.only.Has(it.Source) {
			if bytes += n; bytes > maxBytes && len(dst) > first {
				return dst, nil
			}
			dst = r.add(dst, it.Source, it.Index, slices.Clip(slices.Clone(it.Payload)),
				r.state.Clocks.AppendTime(it.Index, cmp.Or(it.Time, r.state.Last)))
		} else {
			r.pos.Index = it.Index + 1
			r.others++
		}
		r.pending = segment.Item{}
		for bytes < maxBytes && len(dst)-first < maxRecords {
			from, n := r.pos, 0
			dst, n = r.run(dst, maxRecords-(len(dst)-first), maxBytes-bytes, end)
			if bytes += n; r.pos == from {
				break
			}
		}
	}
	return dst, nil
}

// run is the fast path of Next, which avoids one Item per record. It appends the current group's
// valid, buffered records up to the limits, and returns their payload size. Everything else is left
// to peek.
func (r *Reader) run(dst []record.Record, maxRecords, maxBytes int, end Position) ([]record.Record, int) {
	if end != (Position{}) {
		if !r.pos.Before(end) {
			return dst, 0
		}
		if end.Segment == r.pos.Segment {
			maxRecords = int(min(uint64(maxRecords), end.Index-r.pos.Index))
		}
	}
	n, run := r.w.Run(maxRecords, min(maxBytes, SlabBytes))
	all := r.only.All()
	if all {
		run = append([]byte(nil), run...) // one allocation, without zeroing
	}
	at, size := r.state.Clocks.AppendTime(r.pos.Index, r.w.Scanner.Time()), 0
	for range n {
		var payload []byte
		from := segment.SourceOf(run)
		payload, run = segment.NextPayload(run)
		if !all { // copy individually, so that a few matches do not pin a whole slab
			if !r.only.Has(from) {
				r.pos.Index++
				r.others++
				continue
			}
			payload = slices.Clip(slices.Clone(payload))
		}
		size += len(payload)
		dst = r.add(dst, from, r.pos.Index, payload, at)
	}
	return dst, size
}

// add appends one record to dst, without copying payload.
func (r *Reader) add(dst []record.Record, from record.Source, index uint64, payload []byte, at time.Time,
) []record.Record {
	r.pos.Index = index + 1
	return append(dst, record.Record{
		Source:     from,
		Coordinate: record.Coordinate{Segment: r.state.Address, Index: index},
		Payload:    payload,
		Appended:   at,
	})
}

// maxFiltered is the number of records from other sources after which Next returns early.
const maxFiltered = 1 << 16

// SlabBytes is the maximum number of payload bytes that share one allocation.
const SlabBytes = 64 << 10

// peek returns the next record without consuming it, or an End item if there is none.
func (r *Reader) peek(end Position) (segment.Item, error) {
	defer r.reportLocked()
	for {
		if end != (Position{}) && !r.pos.Before(end) {
			return segment.Item{}, nil
		}
		if r.pending.Kind == segment.Record {
			return r.pending, nil
		}
		if r.seg == nil {
			if ok, err := r.open(); !ok {
				return segment.Item{}, err
			}
		}
		more, err := r.step()
		if err != nil {
			if err = r.failed(err); r.w.Partial && lacksKey(err) {
				continue // the wait for that key is over
			}
			return segment.Item{}, err
		}
		if !more {
			return segment.Item{}, nil
		}
	}
}

// step scans one item or moves to the next segment. It returns false once the reader has caught up.
func (r *Reader) step() (bool, error) {
	if r.w.Scanner.Offset() >= r.state.End { // the limit may have grown
		r.state = r.seg.State()
		r.w.Scanner.SetLimit(r.state.End)
		switch {
		case r.w.Scanner.Offset() < r.state.End:
		case r.state.Final:
			return r.nextSegment()
		default:
			return false, nil
		}
	}
	it, err := r.w.Next()
	if err != nil {
		return false, err
	}
	if r.failing {
		r.seg.ReadRecovered()
		r.failing = false
	}
	switch it.Kind {
	case segment.Record:
		if it.Index >= r.pos.Index {
			r.pending = it
			r.pos.Index = it.Index
		}
	case segment.Damage:
		r.skipDamage(it, it.Index+it.Lost)
	case segment.Tail:
		r.skipDamage(it, r.state.Index+1)
		r.w.Scanner.Skip(r.state.End, r.state.Index+1)
	}
	return true, nil
}

// skipDamage reports damage and advances to index next.
func (r *Reader) skipDamage(it segment.Item, next uint64) {
	if next < r.pos.Index || next == r.pos.Index && it.Lost > 0 {
		return // before this reader's start, so an earlier reader reported it
	}
	unreadable := r.w.Unreadable(it)
	d := Describe(r.state.Address, it, int64(next-it.Index), unreadable)
	d.Durable = d.Durable || it.Off < r.state.Synced
	switch run := r.locked; {
	case !lacksKey(unreadable):
		r.seg.Report(r.w.File, *d)
	case run != nil && run.Reason == d.Reason && run.FirstIndex+uint64(run.Lost) == d.FirstIndex:
		run.Length, run.Lost = d.Offset+d.Length-run.Offset, run.Lost+d.Lost // one report for them all
	default:
		r.reportLocked()
		r.locked = d
	}
	r.pos.Index = max(r.pos.Index, next)
}

func (r *Reader) reportLocked() {
	if d := r.locked; d != nil {
		r.locked = nil
		r.seg.Report(r.w.File, *d)
	}
}

func lacksKey(err error) bool {
	_, ok := errors.AsType[*segment.MissingKeyError](err)
	return ok
}

// nextSegment moves on from a fully read segment. It returns false if there is no next one yet.
func (r *Reader) nextSegment() (bool, error) {
	r.reportLocked()
	if index := r.state.Index; r.pos.Index <= index {
		r.seg.Report(r.w.File, Damage{
			Segment: r.state.Address, Offset: r.w.Scanner.Offset(), FirstIndex: r.pos.Index,
			Lost: int64(index + 1 - r.pos.Index), Reason: "records at the end of the segment are missing",
			Durable: true,
		})
		r.pos.Index = index + 1
	}
	next := r.shard.From(Position{Segment: r.state.Number + 1})
	if next == nil {
		return false, nil
	}
	r.Close() // read only
	r.seg = nil
	r.pos = Position{Segment: next.State().Number, Index: 1}
	return true, nil
}

// open opens the segment at the reader's position. It returns false if none is available.
func (r *Reader) open() (bool, error) {
	for {
		seg := r.shard.From(r.pos)
		if seg == nil {
			return false, nil
		}
		st := seg.State()
		if st.Unread {
			return false, nil
		}
		if r.pos.Segment != st.Number {
			r.pos = Position{Segment: st.Number, Index: 1}
		}
		file, err := seg.Open()
		gone := errors.Is(err, fs.ErrNotExist) || st.Unusable
		if err != nil && !gone {
			err = fmt.Errorf("wab: read %s: %w", st.Address, err)
			if st.Partial = seg.ReadFailed(err); !st.Partial {
				return false, err
			}
			gone = true
		}
		if !gone {
			r.seg, r.state, r.failing = seg, st, st.Failing
			scanner := segment.NewScanner(st.Nonce, segment.HeaderBytes, 1, st.End)
			scanner.Codec = st.Codec
			r.w = r.w.Reuse(Window{File: file, Scanner: scanner, Partial: st.Partial, Recent: seg.Recent})
			return true, nil
		}
		if !r.skipSegment(seg, st, file) {
			return false, nil
		}
	}
}

// skipSegment reports and skips a completely unreadable segment. It returns false if there is no
// next one yet.
func (r *Reader) skipSegment(seg Segment, st State, file vfs.File) bool {
	d := Damage{
		Segment: st.Address, FirstIndex: r.pos.Index, Lost: int64(st.Index+1) - int64(r.pos.Index),
		Reason: "the file is missing", Durable: true,
	}
	switch {
	case st.Unusable:
		d.Length, d.Reason = st.Size, "the header and all groups are corrupt"
		if st.Index == 0 {
			d.Lost = -1
		}
	case st.Partial:
		d.Reason = "the file cannot be opened"
	}
	if r.reported != seg {
		seg.Report(file, d)
		r.reported = seg
	}
	if file != nil {
		file.Close() // read only
	}
	r.pos = Position{Segment: st.Number, Index: st.Index + 1}
	next := r.shard.From(Position{Segment: st.Number + 1})
	if next == nil {
		return false
	}
	r.pos = Position{Segment: next.State().Number, Index: 1}
	return true
}

// failed records a read error in the open segment.
func (r *Reader) failed(err error) error {
	err = fmt.Errorf("wab: read %s: %w", r.state.Address, err)
	r.failing = true
	r.w.Partial = r.seg.ReadFailed(err)
	return err
}

// Wait blocks until Next has a committed record to return. It fails with ctx's error or
// wab.ErrClosed.
func (r *Reader) Wait(ctx context.Context) error { return r.shard.Await(ctx, r.pos) }

// Clocks maps a segment's stored wall-clock times to the monotonic clock, so that record ages stay
// correct when the wall clock is changed. The readings are ordered by index.
type Clocks []clockReading

// clockReading is one reading of both clocks.
type clockReading struct {
	index uint64 // first record that the reading applies to
	at    time.Time
}

// maxClockDrift is how far the clocks may diverge before a new reading is taken.
const maxClockDrift = time.Second

// Read appends a reading for the records starting at index, if c is empty or the wall clock has
// changed since the last one. It does not modify existing elements.
func (c Clocks) Read(now time.Time, index uint64) Clocks {
	if n := len(c); n > 0 {
		last := c[n-1].at
		if set := now.Round(0).Sub(last.Round(0)) - now.Sub(last); set.Abs() < maxClockDrift {
			return c
		}
	}
	return append(c, clockReading{index, now})
}

// AppendTime converts a record's stored append time. The result includes a monotonic reading unless
// the record is from an earlier run.
func (c Clocks) AppendTime(index uint64, stored int64) time.Time {
	for i := len(c) - 1; i >= 0; i-- {
		if r := c[i]; r.index <= index {
			return r.at.Add(time.Duration(stored - r.at.UnixNano()))
		}
	}
	return time.Unix(0, stored)
}

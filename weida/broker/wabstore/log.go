package wabstore

import (
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida/internal/backlog"
)

const (
	chunkRecords = 1024    // limit per append to the log, and per read
	chunkBytes   = 2 << 20 // limit for the same, unless a single record is larger
	readTries    = 16      // read errors after which a scan fails
	// maxReaders is the number of readers that are kept. A new one reads its segment from the start.
	maxReaders = 4

	// What the log adds to a record and to a group, and to a group that is synced, in bytes.
	recordCost = 8
	groupCost  = 64
	syncCost   = 320
)

// shardLog is a backlog.Log on a shard.
type shardLog struct {
	shard   *wab.Shard
	confirm record.Durability
	marks   []wab.Position // the newest checkpoint, if there is one
	readers []*wab.Reader  // the most recently used is last
	address string         // of the last segment appended to
	number  uint64         // its number
}

var _ backlog.Log = (*shardLog)(nil)

// chunk is the records of one append to the shard. If err is set, none was written.
type chunk struct {
	records [][]byte
	ticket  wab.Ticket
	err     error
}

// Append appends all chunks before it waits for the first, so that they share their syncs.
func (l *shardLog) Append(records [][]byte, need backlog.Need) []backlog.Result {
	if need == backlog.InOrder {
		return l.appendInOrder(records)
	}
	tier := [...]record.Durability{record.Buffered, l.confirm, record.Durable}[need]
	var chunks []chunk
	for rest := records; len(rest) > 0; {
		c := chunk{records: firstChunk(rest)}
		c.ticket, c.err = l.shard.Append(tier, c.records...)
		chunks = append(chunks, c)
		rest = rest[len(c.records):]
	}
	results := make([]backlog.Result, 0, len(records))
	for i := range chunks {
		results = l.await(results, &chunks[i], tier)
	}
	return results
}

// appendInOrder waits for each chunk, because after a failure the shard would store the next one in another file.
func (l *shardLog) appendInOrder(records [][]byte) []backlog.Result {
	results := make([]backlog.Result, 0, len(records))
	var failure error
	for len(results) < len(records) {
		c := chunk{records: firstChunk(records[len(results):]), err: failure}
		if failure == nil {
			c.ticket, c.err = l.shard.AppendInOrder(l.confirm, c.records...)
		}
		results = l.await(results, &c, l.confirm)
		failure = results[len(results)-1].Err
	}
	return results
}

func firstChunk(records [][]byte) [][]byte {
	bytes := 0
	for n, r := range records {
		bytes += len(r)
		if n == chunkRecords || bytes > chunkBytes {
			return records[:max(n, 1)]
		}
	}
	return records
}

// await waits for c, and appends the result of each of its records.
func (l *shardLog) await(results []backlog.Result, c *chunk, tier record.Durability) []backlog.Result {
	if c.err != nil {
		return append(results, slices.Repeat([]backlog.Result{{Err: c.err}}, len(c.records))...)
	}
	_ = c.ticket.Wait() // errors are read per record below
	extra := int64(groupCost)
	if tier == record.Durable {
		extra += syncCost
	}
	for i := range c.records {
		r := backlog.Result{Cost: int64(len(c.records[i])) + recordCost + extra, Err: c.ticket.Err(i)}
		if r.Err == nil {
			r.Pos = l.place(c.ticket.Coordinate(i))
		}
		results = append(results, r)
		extra = 0
	}
	return results
}

func (l *shardLog) place(address string, index uint64) backlog.Pos {
	if address != l.address {
		name, _ := segfile.ParseName(path.Base(address)) // the log made it
		l.address, l.number = address, name.Number
	}
	return backlog.Pos{Segment: l.number, Index: index}
}

func (l *shardLog) Scan(from, to backlog.Pos, f func(backlog.Result, []byte) error) error {
	r := l.reader(wab.Position(from))
	if err := l.scan(r, wab.Position(from), wab.Position(to), f); err != nil {
		_ = r.Close() // read only
		return err
	}
	if l.readers = append(l.readers, r); len(l.readers) > maxReaders {
		oldest := l.readers[0]
		l.closeReaders(func(r *wab.Reader) bool { return r != oldest })
	}
	return nil
}

func (l *shardLog) scan(r *wab.Reader, from, end wab.Position, f func(backlog.Result, []byte) error) error {
	if end != (wab.Position{}) {
		end.Index++
	}
	var read []record.Record
	var group time.Time
	for failures := 0; ; {
		var readErr error
		read, readErr = r.Next(read[:0], chunkRecords, chunkBytes, end)
		for i := range read {
			rec := &read[i]
			at := backlog.Result{Pos: l.place(rec.Segment, rec.Index), Cost: int64(len(rec.Payload)) + recordCost}
			if !rec.Appended.Equal(group) {
				group, at.Cost = rec.Appended, at.Cost+groupCost+syncCost
			}
			if wab.Position(at.Pos).Before(from) {
				continue
			}
			if err := f(at, rec.Payload); err != nil {
				return fmt.Errorf("%s, record %d: %w", rec.Segment, rec.Index, err)
			}
		}
		if readErr != nil {
			if failures++; failures == readTries {
				return readErr
			}
		} else if len(read) == 0 {
			break
		}
	}
	// A reader stops without an error before a segment that could not be read when the log was opened.
	at := r.Position()
	if (end == wab.Position{} || at.Before(end)) && l.shard.BacklogFrom(at).Records > 0 {
		return fmt.Errorf("wabstore: the log cannot be read beyond record %d of segment %d", at.Index, at.Segment)
	}
	return nil
}

// reader returns the kept reader that is closest before from in its segment, or a new one.
func (l *shardLog) reader(from wab.Position) *wab.Reader {
	best := -1
	for i, r := range l.readers {
		at := r.Position()
		if at.Segment == from.Segment && !from.Before(at) && (best < 0 || l.readers[best].Position().Before(at)) {
			best = i
		}
	}
	if best < 0 {
		return l.shard.NewReader(from)
	}
	r := l.readers[best]
	l.readers = slices.Delete(l.readers, best, best+1)
	return r
}

// closeReaders closes the readers that keep does not want. If it is nil, it closes all.
func (l *shardLog) closeReaders(keep func(*wab.Reader) bool) {
	l.readers = slices.DeleteFunc(l.readers, func(r *wab.Reader) bool {
		if keep != nil && keep(r) {
			return false
		}
		_ = r.Close() // read only
		return true
	})
}

func (l *shardLog) Mark(checkpoint backlog.Pos) {
	l.marks = []wab.Position{wab.Position(checkpoint)}
	l.shard.Confirm(wab.Position{}, l.marks)
}

func (l *shardLog) Trim(front backlog.Pos) error {
	l.closeReaders(func(r *wab.Reader) bool { return r.Position().Segment >= front.Segment })
	l.shard.Confirm(wab.Position(front), l.marks)
	return nil
}

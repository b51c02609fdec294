package wab

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

// Next's batched fast path must produce the same records, positions and damage counts as reading
// one record at a time, even with damage, read errors, or a start in the middle of a group.
func TestBatchedReadsMatchSingleReads(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		disk, coords := damagedLog(t, rt)
		from := Position{Segment: 1, Index: uint64(rapid.IntRange(1, 20).Draw(rt, "from"))}
		var end Position
		if rapid.Bool().Draw(rt, "ends") {
			end = Position{
				Segment: rapid.SampledFrom([]uint64{1, 1, 2, 3}).Draw(rt, "end segment"),
				Index:   from.Index + uint64(rapid.IntRange(0, 12).Draw(rt, "end")),
			}
		}
		fail := rapid.SampledFrom([]vfstest.Fault{
			{},
			{Err: syscall.EIO},
			{Err: syscall.EIO, At: 2},
			{Err: syscall.EIO, At: 2, Sticky: true},
		}).Draw(rt, "failing reads")
		var some []record.Source
		for _, letter := range rapid.SliceOf(rapid.ByteRange('a', 'z')).Draw(rt, "sources") {
			some = append(some, sourceFor([]byte{letter}))
		}
		only := record.SetOf(some...)
		one := readWith(rt, disk.Clone(), from, end, only, fail, func() (int, int) { return 1, 1 })
		runs := readWith(rt, disk, from, end, only, fail, func() (int, int) {
			return rapid.IntRange(1, 50).Draw(rt, "maxRecords"), rapid.OneOf(rapid.IntRange(1, 2000),
				rapid.IntRange(1, 1<<20)).Draw(rt, "maxBytes")
		})
		// The next segment may or may not have been prepared yet.
		if one.pos.Segment == runs.pos.Segment && one.pos != runs.pos || one.damaged != runs.damaged ||
			one.lost != runs.lost || one.others != runs.others {
			rt.Fatalf("runs end at %v with %d damaged, %d lost; one by one it is %v, %d, %d", runs.pos,
				runs.damaged, runs.lost, one.pos, one.damaged, one.lost)
		}
		same := func(a, b record.Record) bool {
			return a.Coordinate == b.Coordinate && a.Source == b.Source && bytes.Equal(a.Payload, b.Payload) &&
				a.Appended.Equal(b.Appended)
		}
		if !slices.EqualFunc(one.records, runs.records, same) {
			rt.Fatalf("%d records in runs, %d one by one, or not the same ones", len(runs.records), len(one.records))
		}
		for _, rec := range runs.records {
			if !slices.Contains(coords, rec.Coordinate) {
				rt.Fatalf("%+v was never appended", rec.Coordinate)
			}
			if !only.Has(rec.Source) || rec.Source != sourceFor(rec.Payload) {
				rt.Fatalf("a record of source %d is read as one of %d, by a reader of %v", sourceFor(rec.Payload),
					rec.Source, some)
			}
		}
	})
}

// sourceFor returns the source that damagedLog assigns to a payload.
func sourceFor(payload []byte) record.Source {
	if payload[0]%2 == 0 {
		return record.Source(payload[0] * 37) // mostly wide
	}
	return record.Source(payload[0]/2) & record.MaxSource
}

// damagedLog returns a disk with randomly damaged segments, and the coordinates of all records.
func damagedLog(t *testing.T, rt *rapid.T) (*vfstest.Disk, []record.Coordinate) {
	disk := vfstest.NewDisk()
	var coords []record.Coordinate
	size := rapid.OneOf(rapid.IntRange(1, 300), rapid.IntRange(1, 300),
		rapid.IntRange(segfile.WindowBytes/8, segfile.WindowBytes/2), rapid.Just(segfile.WindowBytes+1))
	var stamp atomic.Int64
	for range rapid.IntRange(1, 3).Draw(rt, "segments") {
		l, err := Open("", Options{
			FS: disk, SegmentBytes: MinSegmentBytes, WideSources: true,
			Now: func() time.Time { return time.Unix(stamp.Add(1), 0) },
		})
		if err != nil {
			rt.Fatal(err)
		}
		for range rapid.IntRange(1, 4).Draw(rt, "groups") {
			var tickets []Ticket
			var group [][]byte
			for range rapid.IntRange(3, 8).Draw(rt, "records") {
				p := bytes.Repeat([]byte{byte('a' + (len(coords)+len(tickets))%26)}, size.Draw(rt, "size"))
				ticket, err := l.Shards()[0].AppendFrom(sourceFor(p), record.Durable, p)
				if err != nil {
					rt.Fatal(err)
				}
				tickets, group = append(tickets, ticket), append(group, p)
			}
			for i := range tickets {
				if err := tickets[i].Wait(); err != nil {
					rt.Fatal(err)
				}
				name, index := tickets[i].Coordinate(0)
				id := record.ComputeID(name, index, group[i])
				coords = append(coords, record.Coordinate{Segment: name, Index: index, ID: id})
			}
		}
		if err := l.Close(); err != nil {
			rt.Fatal(err)
		}
	}
	names := slices.DeleteFunc(disk.Names(), func(n string) bool { return !strings.HasSuffix(n, ".sealed") })
	for range rapid.IntRange(0, 3).Draw(rt, "damages") {
		name := rapid.SampledFrom(names).Draw(rt, "damaged")
		b, err := disk.Bytes(name)
		if err != nil {
			rt.Fatal(err)
		}
		off := rapid.IntRange(1024, len(b)-1).Draw(rt, "offset")
		n := rapid.OneOf(rapid.Just(1), rapid.IntRange(1, 2000)).Draw(rt, "bytes")
		if err := disk.Overwrite(name, int64(off), bytes.Repeat([]byte{rapid.Byte().Draw(rt, "byte")},
			min(n, len(b)-off))); err != nil {
			rt.Fatal(err)
		}
	}
	return disk, coords
}

// readResult is the result of readWith.
type readResult struct {
	records []record.Record
	pos     Position
	damaged uint64
	lost    int64
	others  uint64
}

// readWith reads up to end while injecting the read fault fail. bounds supplies the limits for each
// call to Next.
func readWith(rt *rapid.T, disk *vfstest.Disk, from, end Position, only record.SourceSet, fail vfstest.Fault,
	bounds func() (int, int),
) readResult {
	inj := vfstest.NewInjector(disk)
	l, err := Open("", Options{
		FS: inj, SegmentBytes: MinSegmentBytes, ReadTimeout: 1,
		Now: func() time.Time { return time.Unix(1, 0) }, // replaces append times that damage has lost
	})
	if err != nil {
		rt.Fatal(err)
	}
	s := l.Shards()[0]
	if fail.Err != nil {
		fail.Kinds, fail.Name = vfstest.ReadAt, "shard_00/*.sealed"
		inj.Add(fail)
	}
	r := s.NewReader(from)
	r.OnlySet(only)
	var out readResult
	for idle, calls := 0, 0; idle <= 15; calls++ {
		if calls > 10_000 {
			rt.Fatal("the reader does not terminate")
		}
		had, at := len(out.records), r.Position()
		records, bytes := bounds()
		if out.records, err = r.Next(out.records, records, bytes, end); err != nil && fail.Err == nil {
			rt.Fatal(err)
		}
		if n := len(out.records); n > had && r.Position().Before(positionAfter(s, out.records[n-1].Coordinate)) {
			rt.Fatalf("position %v is before the end of %+v", r.Position(), out.records[n-1].Coordinate)
		}
		if idle++; len(out.records) > had || r.Position() != at {
			idle = 0
		}
	}
	out.pos = r.Position()
	st := s.Stats()
	out.damaged, out.lost, out.others = st.Damaged, st.Lost, r.Others()
	if err := r.Close(); err != nil {
		rt.Fatal(err)
	}
	if err := l.Close(); err != nil {
		rt.Fatal(err)
	}
	return out
}

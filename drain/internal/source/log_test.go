package source

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

type rig struct {
	*Log
	t   *testing.T
	wal *wab.Shard
}

// newRig returns a log whose records are in the stream that their first byte names.
func newRig(t *testing.T, batch pace.Size, linger time.Duration) *rig {
	log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	able := sinks.Abilities{Stream: func(r *record.Record) sinks.Stream { return sinks.Stream{Key: string(r.Payload[:1])} }}
	config := Config{Router: route.New(able, route.Config{Batch: batch}), Linger: linger, Flush: NewFlush()}
	return &rig{New(log.Shards()[0], config), t, log.Shards()[0]}
}

// push appends each word as a record.
func (r *rig) push(words string) {
	ticket, err := r.wal.Append(record.Durable, bytes.Fields([]byte(words))...)
	if err == nil {
		err = ticket.Wait()
	}
	if err != nil {
		r.t.Error(err)
	}
}

// read returns the first n batches from the cursor on.
func (r *rig) read(n int) (all []Batch) {
	batcher, _ := r.Open(nil)
	defer batcher.reader.Close()
	for range n {
		b, err := batcher.next(r.t.Context())
		if err != nil {
			r.t.Fatal(err)
		}
		all = append(all, b)
	}
	return all
}

func wantWords(t *testing.T, l List, want string) {
	t.Helper()
	var got []string
	for _, r := range l.Records {
		got = append(got, string(r.Payload))
	}
	if strings.Join(got, " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlyABatchThatIsNotFullNeedsItsEndSaved(t *testing.T) {
	r := newRig(t, pace.Size{Records: 3, Bytes: 8}, 0)
	r.push("a b c dddd eeeee larger-than-a-batch f")
	want := []string{"a b c", "dddd", "eeeee", "larger-than-a-batch", "f"}
	var covered tally.Ranges
	for i, b := range r.read(len(want)) {
		wantWords(t, b.List, want[i])
		if isLast := i == len(want)-1; b.SaveEnd != isLast {
			t.Errorf("%q: SaveEnd is %v", want[i], b.SaveEnd)
		}
		covered.Add(b.Spans...)
	}
	if !slices.Equal(covered, tally.Ranges(r.Layout())) {
		t.Errorf("the spans cover %v, want %v", covered, r.Layout())
	}
}

func TestARestartRepeatsBatchesWithoutTheAcknowledgedRecords(t *testing.T) {
	r := newRig(t, pace.Size{Records: 10, Bytes: 100}, 0)
	r.push("a b c")
	sent := r.read(1)[0]
	progress := Checkpoint{Cursor: sent.Start(), Acked: sent.Spans[1:2], Boundaries: []wab.Position{sent.End}}
	r.Confirm(progress)
	r.push("d")
	progress.Boundaries = nil // the next run confirms before it has admitted that batch
	for range 2 {
		again := r.read(2)
		wantWords(t, again[0].List, "a c")
		wantWords(t, again[1].List, "d")
		if again[0].AckedEarlier != 1 || r.Unacked().Count() != 3 {
			t.Errorf("%d acknowledged earlier, and %v left", again[0].AckedEarlier, r.Unacked())
		}
		r.Confirm(progress)
	}
}

func TestAPartialBatchLingersFromItsFirstRecordUntilAFlush(t *testing.T) {
	for flushAt, want := range map[time.Duration]time.Duration{time.Hour: time.Minute, 40 * time.Second: 40 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r, began := newRig(t, pace.Size{Records: 10, Bytes: 100}, time.Minute), time.Now()
			r.push("a")
			time.AfterFunc(30*time.Second, func() { r.push("b") })
			time.AfterFunc(flushAt, func() { r.config.Flush.End(false) })
			wantWords(t, r.read(1)[0].List, "a b")
			if got := time.Since(began); got != want {
				t.Errorf("it lingered for %v, want %v", got, want)
			}
		})
	}
}

func TestABatchIsDividedByStream(t *testing.T) {
	r := newRig(t, pace.Size{Records: 10, Bytes: 100}, 0)
	r.push("b1 a1 a2 b2")
	b := r.read(1)[0]
	if len(b.Parts) != 2 || b.StreamChanges != 2 {
		t.Fatalf("%d parts and %d changes, want 2 of each", len(b.Parts), b.StreamChanges)
	}
	wantWords(t, b.Parts[0].List, "b1 b2")
	wantWords(t, b.Parts[1].List, "a1 a2")
}

func TestSearchesFindTheFirstAndTheLastMatch(t *testing.T) {
	r := newRig(t, pace.Size{}, 0)
	r.push("x a1 a2" + strings.Repeat(" x", 100))
	isA := func(r *record.Record, _ wab.Position) bool { return r.Payload[0] == 'a' }
	first, _, _ := r.Find(r.Layout()[0], isA)
	wantWords(t, first, "a1")
	last, _ := r.FindLast(r.Layout(), isA)
	wantWords(t, last, "a2")
}

func TestADiscardDoesNotCountTheRecordsOfOtherSinks(t *testing.T) {
	log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: 1 << 20, Sources: true})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	shard := log.Shards()[0]
	for _, from := range []record.Source{0, 1, 1, 0, 1} {
		ticket, err := shard.AppendFrom(from, record.Durable, []byte("a"))
		if err := errors.Join(err, ticket.Wait()); err != nil {
			t.Fatal(err)
		}
	}
	router := route.New(sinks.Abilities{}, route.Config{Batch: pace.Size{Records: 10, Bytes: 100}})
	l := New(shard, Config{Router: router, Sources: record.SetOf(0), Flush: NewFlush()})
	var discarded, skipped uint64
	err = l.Discard(wab.Position{Segment: 1, Index: 6}, nil, func(d, s uint64) { discarded, skipped = d, s })
	if err != nil || discarded != 2 || skipped != 3 {
		t.Errorf("got %d discarded and %d skipped, %v, want 2 and 3", discarded, skipped, err)
	}
}

func TestADiscardCountsOnlyUnacknowledgedRecords(t *testing.T) {
	r := newRig(t, pace.Size{Records: 10, Bytes: 100}, 0)
	r.push("a b c d")
	b := r.read(1)[0]
	r.Confirm(Checkpoint{Cursor: b.Start(), Acked: b.Spans[1:2]})
	var got uint64
	if err := r.Discard(b.Spans[3].From, nil, func(discarded, _ uint64) { got = discarded }); err != nil || got != 2 {
		t.Errorf("got %d, %v, want 2", got, err)
	}
	wantWords(t, r.read(1)[0].List, "d")
}

package replay

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// While one record fails, the sink receives later ones. A restore needs those, and the daemon will not resend them.
func TestRecordsDeliveredAheadOfTheCursorAreReplayed(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		s := r.log.Shards()[0]
		payloads := [][]byte{[]byte("delivered"), []byte("failing"), []byte("ahead"), []byte("ahead too"), []byte("unsent")}
		ticket, err := s.Append(record.Durable, payloads...)
		r.must(err)
		r.must(ticket.Wait())
		records := make([]record.Record, len(payloads))
		for i, payload := range payloads {
			address, index := ticket.Coordinate(i)
			records[i].ID = record.ComputeID(address, index, payload)
		}
		at := func(i uint64) wab.Position { return wab.Position{Segment: 1, Index: i + 1} }
		s.ConfirmRanges(at(1), nil, []wab.Range{{From: at(2), To: at(4)}})
		r.must(s.StoreCursor())

		plan := r.plan(Options{Sink: config.DefaultName, OnlyDelivered: true})
		r.want(plan, "", records[:1], records[2:4])
		if want := (Undelivered{Waiting: 2}); plan.Undelivered != want {
			r.Errorf("left out: %+v, want %+v", plan.Undelivered, want)
		}
	})
}

// A replay of delivered records must not bring back what the sink was meant to lose.
func TestRecordsThatWereGivenUpAreNotReplayed(t *testing.T) {
	for _, kind := range []tally.Kind{tally.Expired, tally.Discarded, tally.OverLimit, tally.Dropped} {
		withRig(t, func(r *rig) {
			r.start()
			s := r.log.Shards()[0]
			ticket, err := s.Append(record.Durable, []byte("given up"), []byte("delivered"))
			r.must(err)
			r.must(ticket.Wait())
			address, index := ticket.Coordinate(1)
			var delivered record.Record
			delivered.ID = record.ComputeID(address, index, []byte("delivered"))
			counts := tally.Tally{At: wab.Position{Segment: 1, Index: 3}}
			first := tally.Run(wab.Position{Segment: 1, Index: 1}, 1)
			counts.Add(tally.Outcome{Kind: kind, Records: 1, Ranges: tally.Ranges{first}}, 0)
			s.ConfirmWithNote(counts.At, nil, nil, counts.Note())
			r.must(s.StoreCursor())

			plan := r.plan(Options{Sink: config.DefaultName, OnlyDelivered: true})
			r.want(plan, "", []record.Record{delivered})
			if want := (Undelivered{GivenUp: 1}); plan.Undelivered != want {
				r.Errorf("left out for the kind %v: %+v, want %+v", kind, plan.Undelivered, want)
			}
		})
	}
}

// interruptedFS lets the daemon act before one listing of a directory.
type interruptedFS struct {
	vfs.FS
	listingsLeft int
	act          func()
}

func (f *interruptedFS) ReadDir(name string) ([]vfs.Entry, error) {
	f.listingsLeft--
	if f.listingsLeft == 0 {
		f.act()
	}
	return f.FS.ReadDir(name)
}

func (r *rig) park(one record.Record) {
	path := filepath.Join(r.path, datadir.DeadLetterDir(config.DefaultName))
	r.must(os.Mkdir(path, 0o700))
	dir, err := vfs.OpenDir(path)
	r.must(err)
	queue, err := deadletter.Open(dir, deadletter.Options{})
	r.must(err)
	r.must(queue.Add(r.Context(), deadletter.Letter{Record: one, Parked: true}))
	r.must(queue.Close())
	r.must(dir.Close())
}

// Once its segment is retained, only the queue or the tally says that a record was not delivered.
func TestARecordThatLeavesTheBacklogUndeliveredDuringThePlanIsNotReplayed(t *testing.T) {
	for _, kind := range []tally.Kind{tally.Passed, tally.Expired} {
		hasActed := true
		for listing := 1; hasActed; listing++ {
			withRig(t, func(r *rig) {
				r.start()
				s := r.log.Shards()[0]
				one := record.Record{Payload: []byte("undelivered"), Appended: time.Now()}
				ticket, err := s.Append(record.Durable, one.Payload)
				r.must(err)
				r.must(ticket.Wait())
				one.Segment, one.Index = ticket.Coordinate(0)
				one.ID = record.ComputeID(one.Segment, one.Index, one.Payload)
				r.must(s.Seal())

				hasActed = false
				finish := func() {
					hasActed = true
					if kind == tally.Passed {
						r.park(one)
					}
					counts := tally.Tally{At: s.Stats().Committed}
					first := tally.Run(wab.Position{Segment: 1, Index: 1}, 1)
					counts.Add(tally.Outcome{Kind: kind, Records: 1, Ranges: tally.Ranges{first}}, 0)
					s.ConfirmWithNote(counts.At, nil, nil, counts.Note())
					advance(time.Second)
				}
				data := &interruptedFS{FS: r.inj, listingsLeft: listing, act: finish}
				ids, _ := r.print(r.plan(Options{Data: data, Sink: config.DefaultName, OnlyDelivered: true}))
				if slices.Contains(ids, one.ID.String()) {
					r.Errorf("it is replayed if it leaves as kind %v before listing %d", kind, listing)
				}
			})
		}
	}
}

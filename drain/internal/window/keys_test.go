package window

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/wab/record"
)

func wantIndexes(t *testing.T, l source.List, want ...uint64) {
	t.Helper()
	var got []uint64
	for _, r := range l.Records {
		got = append(got, r.Index)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the records %v, want %v", got, want)
	}
}

// firstCall tracks records with those keys, and returns the ones that may be sent.
func firstCall(call order.Call, inStore map[order.ID]bool, ids ...order.ID) (*Keys, source.List) {
	k, records := NewKeys(0, nil), run(0, len(ids))
	records.Keys = ids
	k.Track(records, time.Time{})
	return k, k.Block(records, k.MustWait(records, order.Rule{Key: order.Field, Call: call}, inStore), route.Stream{})
}

func TestEachKeyHasOneRecordInFlight(t *testing.T) {
	k, call := firstCall(order.Alone, nil, 1, 1, 2, 0, 0, 1, 2)
	wantIndexes(t, k.Track(call.Slice(0, 2), time.Time{}))
	for _, want := range [][]uint64{{0, 2, 3, 4}, {1, 6}, {5}} {
		wantIndexes(t, call, want...)
		call = k.Unblock(k.Ack(call), route.Stream{}, nil)
	}
	if k.Blocked() > 0 || k.Batch().Memory() != 0 || k.Has(1) {
		t.Errorf("something is left: %+v", k)
	}
}

func TestASinkThatStopsAtAFailureGetsRunsOfAKey(t *testing.T) {
	_, call := firstCall(order.Prefix, map[order.ID]bool{2: true}, 1, 1, 2, 1)
	wantIndexes(t, call, 0, 1, 3)
}

func TestAStuckKeySpillsItsOldestRecords(t *testing.T) {
	k, parked := firstCall(order.Alone, nil, 1, 1, 1, 1, 1)
	inStore := map[order.ID]bool{1: true}
	wantIndexes(t, k.Unblock(k.Ack(parked), route.Stream{}, inStore))
	spill := func(wanted func(*record.Record) bool) source.List {
		s := k.Select([]order.ID{1}, new(Tracker))
		s.Oldest(pace.Size{Records: 10, Bytes: 1000}, wanted)
		return s.List()
	}
	wantIndexes(t, spill(func(*record.Record) bool { return false }))
	if k.StuckKeys() != 1 {
		t.Fatal("the key is not stuck")
	}
	spilled := spill(func(r *record.Record) bool { return r.Index != 3 })
	wantIndexes(t, spilled, 1, 2)
	wantIndexes(t, k.Unblock(k.Ack(spilled), route.Stream{}, nil), 3)
}

func TestASelectionHasRoomForAQuietKey(t *testing.T) {
	k, _ := firstCall(order.Prefix, map[order.ID]bool{1: true, 2: true, 3: true}, 1, 2, 1, 2, 1, 2, 3)
	s := k.Select([]order.ID{1, 2, 3}, new(Tracker))
	s.Shortest(pace.Size{Records: 1, Bytes: 1000})
	s.Oldest(pace.Size{Records: 4, Bytes: 1000}, func(*record.Record) bool { return true })
	wantIndexes(t, s.List(), 0, 1, 2, 6)
}

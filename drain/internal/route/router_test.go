package route

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

func with(payload string) *record.Record { return &record.Record{Payload: []byte(payload)} }

func TestStreamsBeyondTheLimitShareANumberAndAllKeepTheirs(t *testing.T) {
	byPayload := func(r *record.Record) sinks.Stream { return sinks.Stream{Key: string(r.Payload)} }
	r := New(sinks.Abilities{Stream: byPayload}, Config{})
	for range 2 {
		for tenant := range 2 * maxStreams {
			if got, want := r.StreamOf(with(fmt.Sprint(tenant))).Number, min(tenant, maxStreams); got != want {
				t.Fatalf("tenant %d has stream %d, want %d", tenant, got, want)
			}
		}
	}
}

func TestAKeyDependsOnlyOnItsFieldAndStream(t *testing.T) {
	r := New(sinks.Abilities{}, Config{Order: order.Settings{OrderKey: "{.order}"}})
	stream := r.OnlyStream()
	id := func(payload string) order.ID { return r.Keys.IDOf(with(payload), 0, stream) }
	first := id(`{"order": 1}`)
	if first == 0 || id(`{"n": 2, "order": 1}`) != first || id(`{"order": 2}`) == first {
		t.Error("the id does not follow the field")
	}
	for _, keyless := range []string{`{}`, `{"order": null}`, `not JSON`} {
		if id(keyless) != 0 {
			t.Errorf("%s has a key", keyless)
		}
	}
	stream.Number++
	if id(`{"order": 1}`) == first {
		t.Error("two streams share a key")
	}
}

func TestLimitsFollowTheSinkAndTheSettings(t *testing.T) {
	type limits struct {
		batchRecords, usualBatches, mostBatches, requestsPerShard, callRecords int
		keepsBatchKeys                                                         bool
	}
	const all = math.MaxInt
	for name, tc := range map[string]struct {
		able     sinks.Abilities
		settings order.Settings
		want     limits
	}{
		"defaults":        {want: limits{1000, 4, 64, 64, all, true}},
		"max_in_flight":   {settings: order.Settings{MaxInFlight: 4}, want: limits{1000, 4, 4, 4, all, true}},
		"never_overtake":  {settings: order.Settings{NeverOvertake: true}, want: limits{1000, 1, 1, 1, 1, true}},
		"order_key":       {settings: order.Settings{OrderKey: "{.k}"}, want: limits{1000, 4, 64, 64, all, false}},
		"in order":        {able: sinks.Abilities{InOrder: true}, want: limits{32, 1, 1, 1, all, true}},
		"own concurrency": {able: sinks.Abilities{OneByOne: true}, want: limits{1000, 4, 4, 4, all, true}},
		"serial requests": {able: sinks.Abilities{OneByOne: true, RequestsPerBatch: 2}, want: limits{1000, 4, 64, 128, 1, true}},
	} {
		r := New(tc.able, Config{Order: tc.settings, Batch: pace.Size{Records: 1000}, InFlight: 4})
		ofPace := r.Limits(pace.Waits{}, time.Minute)
		call := r.CallSize(pace.New(ofPace), r.OnlyStream())
		got := limits{r.Batch.Records, r.UsualBatches, r.MostBatches, ofPace.RequestsPerShard, call.Records, r.KeepsBatchKeys()}
		if got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}

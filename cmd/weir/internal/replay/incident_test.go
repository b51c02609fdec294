package replay

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/history"
	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// A power cut may keep any part of a write that was never acked.
func TestATornWriteIsNoCorruption(t *testing.T) {
	torn := 0
	for seed := range uint64(10) {
		withRig(t, func(r *rig) {
			r.start()
			r.pass(2)
			r.inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Name: "shard_00/seg_00000001-*", Crash: true})
			payloads := slices.Repeat([][]byte{slices.Repeat([]byte("x"), 900)}, 6)
			ticket, err := r.log.Shards()[0].Append(record.Durable, payloads...)
			if err == nil && ticket.Wait() == nil {
				r.Fatal("the write was acked")
			}
			image := r.disk.Image(vfstest.Choice{Keep: vfstest.KeepSome, Seed: seed})
			check := func(when string) {
				ids, problems := r.print(r.plan(Options{Data: image}))
				lacksAcked := slices.ContainsFunc(idsOf(r.acked), func(id string) bool { return !slices.Contains(ids, id) })
				if problems != "" || lacksAcked {
					r.Errorf("seed %d, %s: %d records, and %q", seed, when, len(ids), problems)
				}
			}
			check("before recovery")
			r.opts.FS = image
			r.start()
			check("after recovery")
			r.pass(6)
			check("once it is retained")
			torn += len(readTornWrites(image))
		})
	}
	if torn == 0 {
		t.Error("no seed has torn a write")
	}
}

func TestContinuingIsExactAfterManyRejections(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		s := r.log.Shards()[0]
		ticket, err := s.Append(record.Durable, slices.Repeat([][]byte{[]byte("x")}, 900)...)
		r.must(err)
		r.must(ticket.Wait())
		bad := map[record.ID]bool{}
		for i := 1; i < 900; i += 3 {
			address, index := ticket.Coordinate(i)
			bad[record.ComputeID(address, index, []byte("x"))] = true
		}
		e := &endpoint{answer: func(id record.ID) sinks.Outcome {
			if bad[id] {
				return sinks.Outcome{Verdict: sinks.Reject, Status: 400}
			}
			return sinks.Outcome{}
		}}
		var o Options
		for range 2 { // the second run fails again
			o.Resume, err = ParseRemainder(r.deliver(r.Context(), o, e).Remainder.String())
			r.must(err)
		}
		e.answer = nil
		last := r.deliver(r.Context(), o, e)
		if ids := idsOf(e.accepted); len(last.Remainder) > 0 || len(ids) != 900 || len(slices.Compact(ids)) != 900 {
			r.Errorf("%d records arrived, want 900 different ones: %+v", len(ids), last)
		}
	})
}

func TestAReplayYieldsButNeverStalls(t *testing.T) {
	for name, c := range map[string]struct {
		behindFor   time.Duration
		verdict     sinks.Verdict
		least, most time.Duration
		records     uint64
	}{
		"the daemon keeps up":     {0, sinks.Invalid, 0, trickleInterval, 30},
		"the daemon catches up":   {20 * time.Second, sinks.Invalid, 20 * time.Second, 24 * time.Second, 30},
		"the daemon stays behind": {time.Hour, sinks.Invalid, 25 * trickleInterval, 31 * trickleInterval, 30},
		"the endpoint is down":    {time.Hour, sinks.Retry, time.Minute, 2 * time.Minute, 0},
		"the password is wrong":   {time.Hour, sinks.Hold, 10 * time.Second, 30 * time.Second, 0},
	} {
		withRig(t, func(r *rig) {
			r.start()
			r.pass(30)
			begun := time.Now()
			result, err := r.plan(Options{}).Deliver(r.Context(), Delivery{
				Sink:    &endpoint{answer: func(record.ID) sinks.Outcome { return sinks.Outcome{Verdict: c.verdict} }},
				Drain:   drain.Options{BatchRecords: 1, RequestRateLimit: 10},
				Timeout: time.Minute, RefusalTimeout: 10 * time.Second, Progress: func(Progress) {},
				Behind: func() bool { return time.Since(begun) < c.behindFor },
			})
			r.must(err)
			if took := time.Since(begun); result.Records != c.records || took < c.least || took > c.most {
				r.Errorf("%s: %d records in %v of simulated time", name, result.Records, took)
			}
		})
	}
}

func TestEarlierRecordsAreReportedOnlyIfThereAreSome(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		advance(time.Minute)
		r.pass(3)
		earlier := func(since time.Time) *Earlier {
			found, err := FindEarlier(r.Context(), Options{Data: r.inj, Path: r.path, Since: since})
			r.must(err)
			return found
		}
		first := r.acked[0].Appended
		if e := earlier(first); e != nil {
			r.Errorf("before the first record: %+v", e)
		}
		if e := earlier(time.Now()); e == nil || e.Cause != history.NoSamples || !e.Safe.IsZero() {
			r.Errorf("without a history: %+v", e)
		}

		samples, err := history.Open(r.inj)
		r.must(err)
		defer samples.Close()
		advance(time.Minute)
		backup := time.Now()
		r.must(samples.Add(backup, history.Sample{history.Backlog: 3, history.Age: float32(time.Since(first).Seconds())}))
		advance(time.Minute)
		r.must(samples.Add(time.Now(), history.Sample{}))
		advance(time.Minute)
		e := earlier(backup.Add(history.Step))
		if e == nil || e.Cause != history.InBacklog || e.Safe.IsZero() {
			r.Fatalf("during the backlog: %+v", e)
		}
		r.want(r.plan(Options{Since: e.Safe}), "", r.acked)
		if e := earlier(time.Now()); e != nil {
			r.Errorf("after the backlog: %+v", e)
		}
	})
}

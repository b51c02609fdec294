package replay

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// rig is a log on a simulated disk, and the records that it has acked. It runs in a synctest bubble.
type rig struct {
	*testing.T
	disk  *vfstest.Disk
	inj   *vfstest.Injector
	opts  wab.Options
	log   *wab.Log
	path  string
	began time.Time
	acked []record.Record
}

func withRig(t *testing.T, test func(r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, disk: vfstest.NewDisk(), path: t.TempDir(), began: time.Now()}
		r.inj = vfstest.NewInjector(r.disk)
		r.opts = wab.Options{FS: r.inj, SegmentBytes: 64 << 10, MaxBytes: 64 << 20, MinFreeBytes: -1, Retention: time.Hour}
		defer r.stop()
		test(r)
	})
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) start() {
	r.stop()
	var err error
	r.log, err = wab.Open("", r.opts)
	r.must(err)
	synctest.Wait()
}

func (r *rig) stop() {
	if r.log != nil {
		r.log.Close() // some tests have broken the disk
	}
}

func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// pass stores and confirms n records, one a second. A segment holds four.
func (r *rig) pass(n int) {
	for range n {
		s := r.log.Shards()[len(r.acked)%len(r.log.Shards())]
		payload := fmt.Appendf(nil, "%-15000d", len(r.acked))
		at := time.Now()
		ticket, err := s.Append(record.Durable, payload)
		if err == nil && ticket.Wait() == nil {
			address, index := ticket.Coordinate(0)
			id := record.ComputeID(address, index, payload)
			r.acked = append(r.acked, record.Record{Coordinate: record.Coordinate{ID: id}, Appended: at})
		}
		s.Confirm(s.Stats().Committed, nil)
		advance(time.Second)
	}
}

func (r *rig) plan(o Options) *Plan {
	r.Helper()
	if o.Data == nil {
		o.Data = r.inj
	}
	o.Path = r.path
	p, err := NewPlan(r.Context(), o)
	r.must(err)
	return p
}

// print returns the sorted ids of a plan, and all that is reported as not replayed.
func (r *rig) print(p *Plan) (ids []string, problems string) {
	var out bytes.Buffer
	result := p.Print(r.Context(), &out, func(Progress) {})
	for line := range bytes.Lines(out.Bytes()) {
		var printed struct{ ID string }
		head, _, _ := bytes.Cut(line, []byte(","))
		r.must(json.Unmarshal(append(head, '}'), &printed))
		ids = append(ids, printed.ID)
	}
	if result.Records != uint64(len(ids)) {
		r.Errorf("%d records are reported, and %d were printed", result.Records, len(ids))
	}
	slices.Sort(ids)
	return ids, strings.Join(slices.Concat(p.Missing, result.Problems), "\n")
}

func idsOf(records ...[]record.Record) (ids []string) {
	for _, one := range slices.Concat(records...) {
		ids = append(ids, one.ID.String())
	}
	slices.Sort(ids)
	return ids
}

// want checks the records of a plan. An empty problem means that there must be none.
func (r *rig) want(p *Plan, problem string, records ...[]record.Record) {
	r.Helper()
	got, problems := r.print(p)
	asReported := strings.Contains(problems, problem) && (problem != "" || problems == "")
	if want := idsOf(records...); !slices.Equal(got, want) || !asReported {
		r.Fatalf("got %d records and %q, want %d and %q\n%v", len(got), problems, len(want), problem, r.disk.Names())
	}
}

func (r *rig) file(number int) string {
	r.Helper()
	for _, name := range r.disk.Names() {
		if strings.HasPrefix(name, fmt.Sprintf("shard_00/seg_%08d", number)) && !strings.Contains(name, "horizon") {
			return name
		}
	}
	r.Fatalf("segment %d is not in %v", number, r.disk.Names())
	return ""
}

// A range is replayed exactly, or reported as partly gone. Each outcome excludes the other.
func TestHistories(t *testing.T) {
	for seed := range uint64(testtier.Size(10, 60)) {
		withRig(t, func(r *rig) {
			random := rand.New(rand.NewPCG(seed, 0))
			r.opts.Shards = 1 + random.IntN(2)
			r.opts.MaxBytes = 1 << 20
			r.opts.Retention = 2 * time.Minute
			r.start()
			for range 12 {
				r.pass(1 + random.IntN(20))
				switch random.IntN(4) {
				case 0:
					r.start()
				case 1:
					advance(time.Duration(random.IntN(150)) * time.Second)
				}
				from := random.IntN(len(r.acked))
				to := from + random.IntN(len(r.acked)-from)
				got, problems := r.print(r.plan(Options{Since: r.acked[from].Appended, Until: r.acked[to].Appended.Add(1)}))
				rest, restProblems := r.print(r.plan(Options{Since: r.acked[from].Appended}))
				if problems == "" && !slices.Equal(got, idsOf(r.acked[from:to+1])) {
					r.Fatalf("seed %d: records %d to %d: got %d, and no problem", seed, from, to, len(got))
				}
				if whole := slices.Equal(rest, idsOf(r.acked[from:])); whole != (restProblems == "") {
					r.Fatalf("seed %d: from record %d of %d: got %d, and %q", seed, from, len(r.acked), len(rest), restProblems)
				}
				if _, since := r.log.Retained(); !since.IsZero() && len(r.plan(Options{Since: since}).Missing) > 0 {
					r.Fatalf("seed %d: the status promises %v, which is partly gone", seed, since)
				}
			}
		})
	}
}

func TestNoCrashOrFaultHidesAGap(t *testing.T) {
	for _, fault := range []vfstest.Fault{{Crash: true}, {Err: syscall.ENOSPC}, {Err: syscall.EIO, Late: true}} {
		fault.Kinds = vfstest.Mutating
		fired := true
		for fault.At = 1; fired; fault.At += testtier.Size(13, 1) {
			withRig(t, func(r *rig) {
				r.opts.Retention = 8 * time.Second
				r.start()
				r.inj.Add(fault)
				r.pass(18)
				fired = len(r.inj.Fired()) > 0
				image := r.disk.Image(vfstest.Choice{Keep: vfstest.KeepSome, Seed: uint64(fault.At), BothNames: true})
				r.wantNoHiddenGap(image, fault)
				r.opts.FS = image
				r.opts.Retention = time.Hour
				r.start()
				r.pass(1)
				r.wantNoHiddenGap(image, fault)
			})
		}
	}
}

// Segment 1 cannot be retained, so only other names prove that it existed.
func TestAPowerFailureKeepsTheProofOfAGap(t *testing.T) {
	for _, records := range []int{5, 9} {
		withRig(t, func(r *rig) {
			r.start()
			r.inj.Add(vfstest.Fault{Kinds: vfstest.Rename, Name: "shard_00/seg_00000001-*.sealed", Err: syscall.EIO})
			crash := vfstest.Fault{Kinds: vfstest.Rename, Name: "shard_00/seg_00000002-*.sealed", Crash: true}
			r.inj.Add(crash)
			r.pass(records)
			if fired := r.inj.Fired(); len(fired) != records/4 {
				r.Fatalf("the faults hit %v", fired)
			}
			for seed := range uint64(8) {
				r.wantNoHiddenGap(r.disk.Image(vfstest.Choice{Keep: vfstest.KeepSome, Seed: seed}), crash)
			}
		})
	}
}

func (r *rig) wantNoHiddenGap(data vfs.FS, after vfstest.Fault) {
	r.Helper()
	present, _ := r.print(r.plan(Options{Data: data}))
	for i, one := range r.acked {
		if slices.Contains(present, one.ID.String()) {
			continue
		}
		_, problems := r.print(r.plan(Options{Data: data, Since: one.Appended, Until: one.Appended.Add(1)}))
		if problems == "" {
			r.Fatalf("after %+v, record %d is missing in silence", after, i)
		}
	}
}

func TestADeletedSegmentIsReported(t *testing.T) {
	for number := 1; number <= 3; number++ {
		withRig(t, func(r *rig) {
			r.start()
			r.pass(14)
			earlier := r.plan(Options{})
			r.must(r.disk.Remove(r.file(number)))
			before, after := r.acked[:4*number-4], r.acked[4*number:]
			r.want(earlier, "deleted during the replay", before, after)
			r.want(r.plan(Options{}), "is gone", before, after)
			r.want(r.plan(Options{Since: after[1].Appended}), "", after[1:])
		})
	}
}

func TestASegmentIsFollowedWhenItIsRetainedDuringTheReplay(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.pass(2)
		p := r.plan(Options{})
		r.pass(8)
		r.want(p, "", r.acked[:2])
	})
}

func TestRecordsFromBeforeRetentionAreReportedAsGone(t *testing.T) {
	withRig(t, func(r *rig) {
		r.opts.Retention = 0
		r.start()
		r.pass(6)
		r.want(r.plan(Options{Since: r.began}), "no longer retained", r.acked[4:])
		r.log.SetRetention(time.Hour)
		r.pass(8)
		r.want(r.plan(Options{Since: r.began}), "no longer retained", r.acked[4:])
		r.want(r.plan(Options{Since: r.acked[4].Appended}), "", r.acked[4:])
	})
}

func TestDamageIsReported(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.pass(10)
		file, err := r.disk.Open(r.file(1))
		r.must(err)
		_, err = file.WriteAt([]byte("x"), 20000)
		r.must(err)
		r.want(r.plan(Options{}), "could not replay 1 record", r.acked[:1], r.acked[2:])
		r.want(r.plan(Options{Since: r.acked[1].Appended}), "could not replay 1 record", r.acked[2:])
		r.must(file.Truncate(16384))
		r.want(r.plan(Options{}), "damaged", r.acked[:1], r.acked[4:])
		r.must(file.Truncate(0))
		r.want(r.plan(Options{}), "corrupt", r.acked[4:])
		r.want(r.plan(Options{Since: r.acked[4].Appended}), "", r.acked[4:])
	})
}

func TestAMissingKeyIsReportedForEveryRange(t *testing.T) {
	withRig(t, func(r *rig) {
		codec, err := segment.NewCodec(false, make([]byte, segment.KeyBytes))
		r.must(err)
		r.opts.Codec = codec
		r.start()
		r.pass(6)
		for i, one := range r.acked {
			r.want(r.plan(Options{Since: one.Appended, Until: one.Appended.Add(1)}), "key")
			r.want(r.plan(Options{Since: one.Appended, Codec: codec}), "", r.acked[i:])
		}
	})
}

func TestAClockThatWasSetBackHidesNoRecentRecord(t *testing.T) {
	withRig(t, func(r *rig) {
		var behind atomic.Int64
		r.opts.Now = func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
		r.start()
		r.pass(6)
		behind.Store(int64(time.Minute))
		r.pass(8)
		r.want(r.plan(Options{Since: r.acked[5].Appended}), "", r.acked[5:6])
		r.want(r.plan(Options{Until: r.began}), "", r.acked[6:])
	})
}

func TestARecentRangeReadsNoOlderSegmentAndWritesNothing(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.pass(40)
		r.stop()
		r.inj.Record(vfstest.ReadAt | vfstest.Mutating)
		r.want(r.plan(Options{Since: r.acked[38].Appended}), "", r.acked[38:])
		for _, op := range r.inj.Log() {
			isNeeded := slices.Contains([]string{"instance", "shard_00/cursor", r.file(10)}, op.Name)
			if op.Kind != vfstest.ReadAt || !isNeeded {
				r.Errorf("the replay did %v", op)
			}
		}
	})
}

// endpoint accepts a batch unless answer has another outcome for one of its records.
type endpoint struct {
	mu       sync.Mutex
	answer   func(record.ID) sinks.Outcome
	accepted []record.Record
}

func (e *endpoint) Deliver(_ context.Context, b sinks.Batch) []sinks.Outcome {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := 0; i < len(b.Records) && e.answer != nil; i++ {
		if o := e.answer(b.Records[i].ID); o.Verdict != sinks.Invalid {
			return sinks.Same(len(b.Records), o)
		}
	}
	e.accepted = append(e.accepted, b.Records...)
	return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Delivered})
}

func (*endpoint) Close() error { return nil }

func (r *rig) deliver(ctx context.Context, o Options, e *endpoint) Result {
	r.Helper()
	before := len(e.accepted)
	result, err := r.plan(o).Deliver(ctx, Delivery{
		Sink: e, Drain: drain.Options{BatchRecords: 3, RateLimit: 5, MaxAge: time.Millisecond, Linger: time.Hour},
		Timeout: time.Minute, RefusalTimeout: 10 * time.Second, Progress: func(Progress) {},
	})
	r.must(err)
	if accepted := len(e.accepted) - before; result.Records != uint64(accepted) {
		r.Errorf("%d records are reported, and %d were accepted", result.Records, accepted)
	}
	return result
}

func TestAnIncompleteReplayContinuesWithExactlyTheRest(t *testing.T) {
	const all = -1
	for name, c := range map[string]struct {
		verdict sinks.Verdict
		record  int
		limit   time.Duration
	}{
		"interrupt":             {sinks.Invalid, all, 2 * time.Second},
		"outage":                {sinks.Retry, all, time.Hour},
		"wrong password":        {sinks.Hold, all, time.Hour},
		"all are rejected":      {sinks.Reject, all, time.Hour},
		"the first is rejected": {sinks.Reject, 3, time.Hour},
		"the last is rejected":  {sinks.Reject, 26, time.Hour},
		"one keeps failing":     {sinks.Retry, 12, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.opts.Shards = 2
				r.start()
				r.pass(30)
				e := &endpoint{answer: func(id record.ID) sinks.Outcome {
					if c.record != all && id != r.acked[c.record].ID {
						return sinks.Outcome{}
					}
					return sinks.Outcome{Verdict: c.verdict, Status: 500, Reason: "the reason"}
				}}
				o := Options{Since: r.acked[3].Appended, Until: r.acked[27].Appended}
				ctx, cancel := context.WithTimeout(r.Context(), c.limit)
				defer cancel()
				first := r.deliver(ctx, o, e)
				explained := strings.Contains(fmt.Sprint(first.Problems), "the reason")
				if explained != (c.verdict != sinks.Invalid) || c.record != all && first.Records != 23 {
					r.Errorf("the first replay: %+v", first)
				}
				var err error
				o.Resume, err = ParseRemainder(first.Remainder.String())
				r.must(err)
				e.answer = nil
				second := r.deliver(r.Context(), o, e)
				if len(second.Problems)+len(second.Remainder) > 0 || !slices.Equal(idsOf(e.accepted), idsOf(r.acked[3:27])) {
					r.Errorf("%d of 24 records arrived: %+v, then %+v", len(e.accepted), first, second)
				}
				advance(2 * time.Hour)
				r.want(r.plan(Options{Resume: o.Resume}), "is gone")
			})
		})
	}
}

func TestARetryAfterMayExceedTheTimeout(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.pass(6)
		opens := time.Now().Add(2 * time.Minute)
		e := &endpoint{answer: func(record.ID) sinks.Outcome {
			if wait := time.Until(opens); wait > 0 {
				return sinks.Outcome{Verdict: sinks.Retry, Status: 429, RetryAfter: wait}
			}
			return sinks.Outcome{}
		}}
		if got := r.deliver(r.Context(), Options{}, e); got.Records != 6 {
			r.Errorf("%+v", got)
		}
	})
}

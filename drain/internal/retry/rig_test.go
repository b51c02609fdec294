package retry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

type sinkFunc func(context.Context, sinks.Batch) []sinks.Outcome

func (f sinkFunc) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome { return f(ctx, b) }

func (sinkFunc) Close() error { return nil }

var errInjected = errors.New("the disk fails")

// rig is a queue on a real store, in virtual time. It stands in for the shards and the statistics.
type rig struct {
	*Queue
	t        *testing.T
	store    *deadletter.Store
	disk     *countingDisk
	capacity int // of the schedule
	keys     int // see add
	able     sinks.Abilities
	route    route.Config
	halt     func()

	mu        sync.Mutex
	inLog     tally.Ranges
	delivered []uint64 // the indexes that the sink has accepted
	status    Status
	removals  int
	wasLoaded bool // at any step
}

func (*rig) Wake()                                    {}
func (*rig) Delivered([]deadletter.Letter, time.Time) {}
func (*rig) DeadLettered([]deadletter.Letter)         {}
func (*rig) CallStarted()                             {}
func (*rig) CallEnded(send.Result)                    {}
func (r *rig) CallAbandoned()                         { r.t.Error("a call was abandoned") }

func (*rig) GivenUp(_ tally.Kind, _ []record.Coordinate, remove func() error) error { return remove() }

func (*rig) LeftBacklog(deadletter.Letter)    {}
func (*rig) Expired([]deadletter.Letter)      {}
func (*rig) Filtered([]deadletter.Letter)     {}
func (r *rig) InvalidOutcomes()               { r.t.Error("invalid outcomes") }
func (*rig) Panicked(_ bool, value any) error { panic(value) }

// Stepped may read the index, because a step holds the lock of the queue.
func (r *rig) Stepped(status Status) {
	r.locked(func() {
		r.status = status
		r.wasLoaded = r.wasLoaded || r.index.loaded
	})
}

func (r *rig) Failed(err error) {
	if !errors.Is(err, errInjected) {
		r.t.Error(err)
	}
}

func (r *rig) Redelivered(_ []record.Record, remove func() error) error {
	r.locked(func() { r.removals++ })
	return remove()
}

func (r *rig) Unacked() (all map[int]tally.Ranges) {
	r.locked(func() { all = map[int]tally.Ranges{0: r.inLog} })
	return all
}

func (r *rig) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func withRig(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		disk := &countingDisk{FS: vfstest.NewDisk()}
		store, err := deadletter.Open(disk, deadletter.Options{})
		r := &rig{t: t, store: store, route: route.Config{Batch: pace.Size{Records: 1000, Bytes: 4 << 20}, InFlight: 4}}
		r.disk = disk
		r.keys = 2
		r.capacity = minScheduledInLane
		r.must(err)
		defer store.Close()
		test(t, r)
		r.halt()
	})
}

// start runs a queue with a small schedule, whose size it checks at each call.
func (r *rig) start(respond func(sinks.Batch) []sinks.Outcome) {
	sink := sinkFunc(func(_ context.Context, b sinks.Batch) []sinks.Outcome {
		time.Sleep(time.Millisecond)
		r.checkScheduled()
		out := respond(b)
		for i, o := range out {
			if o.Verdict == sinks.Delivered {
				r.locked(func() { r.delivered = append(r.delivered, b.Records[i].Index) })
			}
		}
		return out
	})
	waits := pace.Waits{
		Least: 100 * time.Millisecond, Most: 5 * time.Second, Hold: 30 * time.Second, Jitter: func() float64 { return 0.5 },
	}
	config := send.Config{SinkTimeout: time.Minute, StopTimeout: 5 * time.Second, Waits: waits}
	sender := send.New(sink, route.New(r.able, r.route), config)
	worker := send.Worker{Waker: wait.NewWaker(), Reporter: r, Activity: new(send.Activity)}
	r.Queue = New(r.store, sender, source.Expiry{}, worker)
	r.index.limits = new(threshold.Set)
	r.index.limits.Values[threshold.ScheduledLetters] = r.capacity
	ctx, cancel := context.WithCancel(r.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx, r, r) }()
	r.halt = func() {
		cancel()
		r.must(<-ended)
	}
}

func (r *rig) checkScheduled() {
	most := 4 * r.capacity
	r.Queue.mu.Lock()
	defer r.Queue.mu.Unlock()
	if n := len(r.index.letters); n > most && !r.t.Failed() {
		r.t.Errorf("%d letters are scheduled, want at most %d", n, most)
	}
}

// add stores n letters like the model, in the opposite of the log's order. Their key is their index modulo r.keys.
func (r *rig) add(n int, model deadletter.Letter) (ids []record.ID) {
	var letters []deadletter.Letter
	for i := n - 1; i >= 0; i-- {
		l := model
		l.Died = time.Now()
		l.Payload = fmt.Appendf(nil, `{"key": %d}`, i%r.keys)
		l.Index = uint64(i)
		l.ID = record.ComputeID(l.Segment, l.Index, l.Payload)
		letters = append(letters, l)
		ids = append(ids, l.ID)
	}
	r.must(r.store.Add(r.t.Context(), letters...))
	slices.Reverse(ids)
	return ids
}

// after lets virtual time pass, and returns all that has been delivered.
func (r *rig) after(d time.Duration) (delivered []uint64) {
	time.Sleep(d)
	synctest.Wait()
	r.locked(func() { delivered = r.delivered })
	return delivered
}

func acceptAll(b sinks.Batch) []sinks.Outcome {
	return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Delivered})
}

// failing returns a sink that fails for bad records, and for the rest of their batch unless it isolates them.
func failing(failure sinks.Outcome, isBad func(record.Record) bool) func(sinks.Batch) []sinks.Outcome {
	return func(b sinks.Batch) []sinks.Outcome {
		out := acceptAll(b)
		allFail := !failure.Isolated && slices.ContainsFunc(b.Records, isBad)
		for i, r := range b.Records {
			if allFail || isBad(r) {
				out[i] = failure
			}
		}
		return out
	}
}

// countingDisk counts the files that are opened for reading.
type countingDisk struct {
	vfs.FS
	reads atomic.Int64
}

func (d *countingDisk) OpenRead(name string) (vfs.File, error) {
	d.reads.Add(1)
	return d.FS.OpenRead(name)
}

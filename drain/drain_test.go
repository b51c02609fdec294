package drain

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// attempt is one call to a scripted sink.
type attempt struct {
	at    time.Time
	batch sinks.Batch
}

func (a attempt) payloads() string {
	var all []string
	for _, r := range a.batch.Records {
		all = append(all, string(r.Payload))
	}
	return fmt.Sprint(all)
}

// script is a sink that gets its outcomes from a function and records every call.
type script struct {
	respond func(ctx context.Context, b sinks.Batch) []sinks.Outcome

	mu        sync.Mutex
	attempts  []attempt
	delivered map[string]int // delivery count by payload
	order     []string
}

func scripted(respond func(ctx context.Context, b sinks.Batch) []sinks.Outcome) *script {
	return &script{respond: respond, delivered: map[string]int{}}
}

var delivered = sinks.Outcome{Verdict: sinks.Delivered}

func acceptAll(_ context.Context, b sinks.Batch) []sinks.Outcome {
	return sinks.Same(len(b.Records), delivered)
}

func (s *script) Close() error { return nil }

func (s *script) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	s.mu.Lock()
	s.attempts = append(s.attempts, attempt{at: time.Now(), batch: b})
	s.mu.Unlock()
	out := s.respond(ctx, b)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, o := range out {
		if o.Verdict == sinks.Delivered {
			s.delivered[string(b.Records[i].Payload)]++
			s.order = append(s.order, string(b.Records[i].Payload))
		}
	}
	return out
}

func (s *script) calls() []attempt {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.attempts)
}

// fixture is a log, a dead-letter store and a drain on in-memory disks.
type fixture struct {
	t     *testing.T
	disk  vfs.FS
	log   *wab.Log
	dead  *deadletter.Store
	drain *Drain
	stop  context.CancelFunc
	ended chan error
}

func openFixture(t *testing.T, logDisk, deadDisk vfs.FS, shards int) *fixture {
	t.Helper()
	l, err := wab.Open("", wab.Options{FS: logDisk, Shards: shards, SegmentBytes: 64 << 10})
	if err != nil {
		t.Fatalf("wab.Open: %v", err)
	}
	d, err := deadletter.Open(deadDisk, deadletter.Options{})
	if err != nil {
		t.Fatalf("deadletter.Open: %v", err)
	}
	return &fixture{t: t, disk: logDisk, log: l, dead: d}
}

// newFixture returns a fixture with empty disks.
func newFixture(t *testing.T) *fixture {
	t.Helper()
	return openFixture(t, vfstest.NewDisk(), vfstest.NewDisk(), 1)
}

// run starts the drain.
func (b *fixture) run(sink sinks.Sink, opts Options) {
	b.t.Helper()
	if opts.Jitter == nil {
		opts.Jitter = func() float64 { return 0.5 }
	}
	d, err := New(b.log.Shards(), sink, b.dead, opts)
	if err != nil {
		b.t.Fatalf("New: %v", err)
	}
	ctx, cancel := context.WithCancel(b.t.Context())
	b.drain, b.stop, b.ended = d, cancel, make(chan error, 1)
	go func() { b.ended <- d.Run(ctx) }()
}

// halt stops the drain and waits for it.
func (b *fixture) halt() {
	b.t.Helper()
	b.stop()
	if err := <-b.ended; err != nil {
		b.t.Errorf("Run: %v", err)
	}
}

// close stops the drain and closes the log and the store.
func (b *fixture) close() {
	b.t.Helper()
	b.halt()
	if err := b.log.Close(); err != nil {
		b.t.Errorf("close the log: %v", err)
	}
	if err := b.dead.Close(); err != nil {
		b.t.Errorf("close the store: %v", err)
	}
}

func (b *fixture) push(shard int, payloads ...string) []record.ID {
	b.t.Helper()
	all := make([][]byte, len(payloads))
	for i, p := range payloads {
		all[i] = []byte(p)
	}
	ticket, err := b.log.Shards()[shard].Append(record.Durable, all...)
	if err == nil {
		err = ticket.Wait()
	}
	if err != nil {
		b.t.Fatalf("push: %v", err)
	}
	ids := make([]record.ID, len(payloads))
	for i := range payloads {
		seg, index := ticket.Coordinate(i)
		ids[i] = record.ComputeID(seg, index, all[i])
	}
	return ids
}

func numbered(from, n int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprintf("r%05d", from+i)
	}
	return all
}

func (b *fixture) shard(n int) ShardStats { return b.drain.Stats().Shards[n] }

func (b *fixture) letters() []deadletter.Letter {
	b.t.Helper()
	var all []deadletter.Letter
	for l, err := range b.dead.List() {
		if err != nil {
			b.t.Fatalf("List: %v", err)
		}
		all = append(all, l)
	}
	return all
}

func (s *script) wantOnce(t *testing.T, want []string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range want {
		if s.delivered[p] != 1 {
			t.Errorf("%q was delivered %d times, want 1", p, s.delivered[p])
		}
	}
	if len(s.delivered) != len(want) {
		t.Errorf("%d records were delivered, want %d", len(s.delivered), len(want))
	}
}

func TestDeliversInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		want := numbered(0, 5000)
		b.push(0, want...)
		s := scripted(acceptAll)
		b.run(s, Options{MaxInFlight: 1})
		synctest.Wait()
		advance(time.Second)
		if !slices.Equal(s.order, want) {
			t.Errorf("records are missing or out of order: got %d, pushed %d", len(s.order), len(want))
		}
		for _, a := range s.calls() {
			if got := record.BatchKey(a.batch.Records); got != a.batch.Key {
				t.Errorf("key %v, want %v", a.batch.Key, got)
			}
			if len(a.batch.Records) > 1000 || a.batch.Attempt != 1 {
				t.Errorf("%d records, attempt %d", len(a.batch.Records), a.batch.Attempt)
			}
		}
		st := b.shard(0)
		if st.State != Idle || st.Delivered != 5000 || st.InFlightRecords != 0 || st.Batches == 0 {
			t.Errorf("stats: %+v", st)
		}
		if got := b.log.Shards()[0].Stats().BacklogRecords; got != 0 {
			t.Errorf("%d records are not confirmed", got)
		}
		b.close()
	})
}

// inOrder gives a script the ability InOrder.
type inOrder struct{ *script }

func (inOrder) Abilities() sinks.Abilities { return sinks.Abilities{InOrder: true} }

// Later batches are faster here, so they would arrive first if several were in flight.
func TestInOrderSinkGetsOneBatchAtATime(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		want := numbered(0, 100)
		b.push(0, want...)
		wait := time.Second
		s := scripted(func(_ context.Context, b sinks.Batch) []sinks.Outcome {
			wait /= 2
			<-time.After(wait)
			return sinks.Same(len(b.Records), delivered)
		})
		b.run(inOrder{s}, Options{BatchRecords: 10, MaxInFlight: 4})
		advance(10 * time.Second)
		if !slices.Equal(s.order, want) {
			t.Errorf("delivered in the order %q", s.order)
		}
		b.close()
	})
}

// advance advances the synctest clock by d and waits until all goroutines are blocked.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// sinkFunc adapts a function to sinks.Sink.
type sinkFunc func(ctx context.Context, b sinks.Batch) []sinks.Outcome

func (f sinkFunc) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome { return f(ctx, b) }
func (f sinkFunc) Close() error                                               { return nil }

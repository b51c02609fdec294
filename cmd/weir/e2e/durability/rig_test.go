//go:build linux

package durability

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/disktest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
)

// rig is a weir with its producers, its endpoint and a ledger.
type rig struct {
	*launchtest.Weir
	t   testing.TB
	dir string // the data directory as the daemon sees it
	end *endpoint
	pad int // payloads are padded with up to 19*pad bytes

	faulty atomic.Bool // a fault is active
	beside func() bool // if set, one more producer of a load; it reports whether its push was acked

	sent   *ledger.Sent
	during sync.Map // the records that were acked during a fault
}

// endpoint notes records in a ledger while it is up, and responds with 503 while it is down.
type endpoint struct {
	*httptest.Server
	up atomic.Bool
	ledger.Arrived
}

func newEndpoint(t testing.TB) *endpoint {
	e := new(endpoint)
	e.Server = httptest.NewServer(e)
	t.Cleanup(e.Close)
	return e
}

// ServeHTTP implements http.Handler for sink.http.format = "json".
func (e *endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var batch struct {
		Records []struct {
			ID      string
			Payload []byte
		}
	}
	// Check up first: decoding is slow under the race detector, and an outage causes many retries.
	if !e.up.Load() || json.NewDecoder(r.Body).Decode(&batch) != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	for _, rec := range batch.Records {
		e.Deliver(string(rec.Payload), ledger.Delivery{ID: rec.ID})
	}
}

// rigEnv configures small files and fast retries.
var rigEnv = []string{
	"WEIR_WAB_SEGMENT_BYTES=256KiB", "WEIR_WAB_MAX_BYTES=64MiB", "WEIR_WAB_MIN_FREE_BYTES=0",
	"WEIR_DRAIN_BACKOFF_MIN=5ms", "WEIR_DRAIN_BACKOFF_MAX=50ms", "WEIR_DRAIN_LINGER=1ms",
	"WEIR_DRAIN_BATCH_RECORDS=200",
	"WEIR_SINK=http", "WEIR_SINK_HTTP_FORMAT=json",
}

// newRig returns a rig for a data directory that need not exist yet. Its endpoint is down.
func newRig(t testing.TB, dir string, env ...string) *rig {
	end := newEndpoint(t)
	w := launchtest.NewWeir(t, dir, slices.Concat(rigEnv, env, []string{"WEIR_SINK_URL=" + end.URL})...)
	return &rig{Weir: w, t: t, dir: dir, end: end, pad: 2, sent: new(ledger.Sent)}
}

// stop stops the daemon with SIGTERM, unless a fault has ended it, and returns its exit status.
func (r *rig) stop() int {
	r.t.Helper()
	_ = r.Process.Process.Signal(syscall.SIGTERM) // it may have exited already
	return r.AwaitExit()
}

// payloads numbers the payloads of all rigs.
var payloads atomic.Int64

// nextName names a new binary record. Of those with much padding, a few have a size next to a threshold instead.
func (r *rig) nextName(padding int) string {
	number := payloads.Add(1)
	label := fmt.Sprint("record ", number)
	if padding > 100 && number%64 == 0 {
		return ledger.Mix{Largest: 32 << 10, LargeOneIn: 1}.Name(label)
	}
	return ledger.Mix{}.NameOfSize(label, len(label)+padding)
}

// push sends one batch of new records, adds the acks to the ledger and returns their number.
func (r *rig) push(ctx context.Context, c *weir.Client, tier weir.Durability, n int) (int, error) {
	names := make([]string, n)
	batch := make([][]byte, n)
	for i := range batch {
		names[i] = r.nextName(i % 20 * r.pad)
		batch[i] = ledger.Payload(names[i])
		r.sent.Send(names[i])
	}
	during := r.faulty.Load()
	answers, err := c.PushBatch(ctx, tier, batch)
	during = during || r.faulty.Load()
	count := 0
	for i, ok := range answers {
		if ok {
			r.ack(names[i], during)
			count++
		}
	}
	return count, err
}

// ack notes an ack in the ledger, and whether a fault was active.
func (r *rig) ack(payload string, duringFault bool) {
	r.sent.Ack(payload, "")
	if duringFault {
		r.during.Store(payload, true)
	}
}

// mustPush pushes n durable records, which must all be acked.
func (r *rig) mustPush(n int) {
	r.t.Helper()
	c := weir.New(weir.Options{Path: r.Socket})
	defer c.Close()
	for n > 0 {
		batch := min(n, 500)
		if got, err := r.push(r.t.Context(), c, weir.Durable, batch); err != nil || got < batch {
			r.t.Fatalf("push of %d records: %d acked, %v", batch, got, err)
		}
		n -= batch
	}
}

// load has three producers push n batches each, in both tiers, and waits for all replies.
func (r *rig) load(n int) { r.loadIn(n, weir.Buffered) }

// loadIn is like load, but uses the given tier for every fifth batch.
func (r *rig) loadIn(n int, fifth weir.Durability) {
	ctx, cancel := context.WithCancel(r.t.Context())
	defer cancel()
	go func() { // a push waits for a daemon that is down, and nothing starts this one
		for down := 0; ctx.Err() == nil; <-time.After(250 * time.Millisecond) {
			if down++; launch.Listens("unix", r.Socket) {
				down = 0
			} else if down == 12 { // by then it has replied to what it read, or never will
				cancel()
			}
		}
	}()
	var producers sync.WaitGroup
	producers.Go(func() {
		for i := 0; i < n && r.beside != nil; i++ {
			r.beside()
		}
	})
	for range 3 {
		producers.Go(func() {
			c := weir.New(weir.Options{Path: r.Socket, Timeout: weirtest.WaitTimeout})
			defer c.Close()
			for i := range n {
				tier := weir.Durable
				if i%5 == 4 {
					tier = fifth
				}
				if _, err := r.push(ctx, c, tier, 1+i%20); err != nil && !launch.Listens("unix", r.Socket) {
					return // without an ack nothing is promised
				}
			}
		})
	}
	producers.Wait()
}

// awaitFault waits until the daemon hits the fault. At cleanup the fault ends before the daemon is
// killed, because a process cannot exit while it is blocked on the disk.
func (r *rig) awaitFault(fault *disktest.Armed) {
	r.t.Helper()
	r.t.Cleanup(fault.End)
	limit := time.NewTimer(weirtest.WaitTimeout)
	defer limit.Stop()
	select {
	case <-fault.Reached():
	case <-limit.C:
		r.t.Fatalf("the daemon did not ask the disk for %v within %v\n%s", fault.Ops, weirtest.WaitTimeout, r.Log)
	}
}

// drain brings the endpoint up and waits until the backlog is empty.
func (r *rig) drain() launch.Status {
	r.t.Helper()
	r.end.up.Store(true)
	return r.AwaitStatus("an empty backlog", launch.Status.Settled)
}

// balance compares the acks with the delivered, dead-lettered and salvageable records. It may be
// called once.
func (r *rig) balance() ledger.Result {
	r.t.Helper()
	run := func(args ...string) []byte {
		out, _ := r.Command(args...).Output() // unreadable records count as lost
		return out
	}
	if err := r.end.ReadDeadLetters(run("deadletter", "export"), nil); err != nil {
		r.t.Fatal(err)
	}
	got := ledger.Balance(r.sent, &r.end.Arrived)
	if len(got.Lost) == 0 {
		return got
	}
	for line := range bytes.Lines(run("quarantine", "list", "--json")) {
		var report struct{ Name string }
		if json.Unmarshal(line, &report) != nil {
			continue
		}
		for line := range bytes.Lines(run("quarantine", "salvage", report.Name)) {
			var salvaged struct {
				Text   string `json:"payload"`
				Binary []byte `json:"payload_base64"`
			}
			if err := json.Unmarshal(line, &salvaged); err != nil {
				r.t.Fatalf("read the salvaged record %.200q: %v", line, err)
			}
			payload := salvaged.Text + string(salvaged.Binary)
			if slices.Contains(got.Lost, ledger.NameOf(payload)) { // salvage also prints what is damaged
				r.end.Keep(payload, "")
			}
		}
	}
	return ledger.Balance(r.sent, &r.end.Arrived)
}

// checkCounters checks that found + appended = delivered + pending + dead-lettered + expired +
// quarantined.
func (r *rig) checkCounters() error {
	r.t.Helper()
	var wrong error
	polls := 0
	r.AwaitStatus("a status", func(st launch.Status) bool { // retry, since the status is not an atomic snapshot
		polls++
		in, out := int64(0), st.Backlog+st.Quarantine.Lost
		for _, s := range st.Shards {
			in += s.Found + s.Appended
			out += s.Drain.Delivered + s.Drain.DeadLettered + s.Drain.Expired
		}
		if wrong = nil; in != out {
			text, _ := json.Marshal(st) // cannot fail
			wrong = fmt.Errorf("the counters do not add up: %d records came in, %d are accounted for: %s",
				in, out, text)
		}
		return wrong == nil || polls == 100
	})
	return wrong
}

// verify fails the test if the ledger does not balance or the counters do not add up. Unless
// experiment is empty, it adds the run to the results table.
func (r *rig) verify(experiment string) {
	r.t.Helper()
	got := r.balance()
	if err := errors.Join(got.Err(), r.checkCounters()); err != nil {
		r.t.Errorf("%v\n%v\n%s", got, err, r.Log)
	}
	run := tally{runs: 1, acked: got.Acked}
	for _, payload := range got.Lost {
		if _, during := r.during.Load(payload); during {
			run.falseAcks++
		} else {
			run.lost++
		}
	}
	if experiment != "" {
		experiments.add(experiment, run)
	}
}

// faultyDisk mounts the directory real at another path, as a disk with injectable faults.
func faultyDisk(t testing.TB, real string, opts disktest.Options) (disk *disktest.Disk, at string) {
	t.Helper()
	launchtest.Missing(t, disktest.Available())
	at = t.TempDir()
	disk, err := disktest.Mount(real, at, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := disk.Close(); err != nil {
			t.Error(err)
		}
	})
	return disk, at
}

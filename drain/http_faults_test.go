package drain_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs"
)

var errInjected = errors.New("injected fault")

// ndjson returns options for a sink that sends one request per batch.
func ndjson() httpsink.Options { return httpsink.Options{Format: httpsink.FormatNDJSON} }

// rejects returns a script that responds with status to every request containing a bad record.
func rejects(status int, bad ...string) func(int, http.ResponseWriter, *request) bool {
	return func(_ int, w http.ResponseWriter, q *request) bool {
		for _, p := range q.records {
			if slices.Contains(bad, p) {
				w.WriteHeader(status)
				return true
			}
		}
		return false
	}
}

// A rejected record stays in the log while the dead-letter store fails.
func testDeadLetterStoreFails(t *testing.T, proto protocol) {
	e := (&endpoint{script: rejects(http.StatusBadRequest, "bad")}).start(t, proto)
	in := vfstest.NewInjector(vfstest.NewDisk())
	r := newRig(t, nil, in)
	in.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: errInjected, Sticky: true})
	r.push("bad", "good")
	r.deliver(e, setup{})
	r.until("some failures of the store", func() bool { return len(in.Fired()) >= 3 })
	if n, st := r.backlog(), r.shard(); n != 2 || st.DeadLettered != 0 {
		t.Errorf("the store fails: %d records are unconfirmed, want 2, %d dead, want 0", n, st.DeadLettered)
	}
	in.Clear()
	r.ledger(e, 1)
	if l := r.letters(); len(l) != 1 || l[0].Status != http.StatusBadRequest {
		t.Errorf("letters %+v, want one with status 400", l)
	}
}

// Requeued letters are delivered with their original ids, and a damaged letter is kept.
func testRequeue(t *testing.T, proto protocol) {
	e := (&endpoint{}).start(t, proto)
	disk := vfstest.NewDisk()
	r := newRig(t, nil, disk)
	for _, p := range []string{"letter x\n", "letter y\n", "letter z\n"} { // ndjson cannot encode them
		r.push(p)
		r.deliver(e, setup{http: ndjson()})
		r.until("a dead letter", func() bool { return r.backlog() == 0 })
		r.stopDrain()
	}
	r.ledger(e, 3)
	r.halt()
	flip(t, disk, "letter y")
	r.open()
	n, err := r.dead.Requeue(t.Context(), r.acked["letter x\n"], r.acked["letter y\n"], r.acked["letter z\n"])
	if n != 2 || !errors.Is(err, deadletter.ErrNotFound) {
		t.Errorf("Requeue = %d, %v, want 2 and ErrNotFound", n, err)
	}
	r.deliver(e, setup{})
	r.until("the delivery of two letters", func() bool { return r.drain.Stats().Requeued.Delivered == 2 })
	if n := r.dead.Stats().Damages; n != 1 {
		t.Errorf("%d damaged regions reported, want 1", n)
	}
	kept := false
	for _, name := range disk.Names() {
		data, err := disk.Bytes(name)
		kept = kept || err == nil && bytes.Contains(data, []byte("etter y"))
	}
	if !kept {
		t.Error("the file of the damaged letter is gone")
	}
	r.stopDrain()
	e.mu.Lock()
	if e.times["letter x\n"] != 1 || e.times["letter z\n"] != 1 || len(e.times) != 2 {
		t.Errorf("accepted: %v, want x and z once", e.times)
	}
	e.mu.Unlock()
	for _, err := range r.dead.List() {
		if _, damaged := errors.AsType[*deadletter.CorruptError](err); !damaged {
			t.Errorf("the list has an entry with error %v, want only the damage", err)
		}
	}
}

// flip flips a bit in the first byte of text, in every file that contains it.
func flip(t *testing.T, disk *vfstest.Disk, text string) {
	t.Helper()
	found := false
	for _, name := range disk.Names() {
		data, err := disk.Bytes(name)
		if at := bytes.Index(data, []byte(text)); err == nil && at >= 0 {
			found = true
			if err := disk.FlipBit(name, int64(at), 1); err != nil {
				t.Fatal(err)
			}
		}
	}
	if !found {
		t.Fatalf("%q is not on the disk", text)
	}
}

// hang returns a script that blocks requests until free is closed or the client disconnects.
func hang(free <-chan struct{}) func(int, http.ResponseWriter, *request) bool {
	return func(_ int, w http.ResponseWriter, q *request) bool {
		select {
		case <-free:
			return false
		case <-q.ctx.Done():
			return true
		}
	}
}

// If weir stops while requests are in flight and producers are pushing, each push gets a definite
// result, and the next run delivers the acked records.
func testStopInFlight(t *testing.T, proto protocol) {
	free := make(chan struct{})
	e := (&endpoint{script: hang(free)}).start(t, proto)
	r := newRig(t, nil, nil)
	r.push(numbered("early", 10)...)
	stopsSoon := setup{http: ndjson(), drain: drain.Options{StopTimeout: 100 * time.Millisecond}}
	r.deliver(e, stopsSoon)
	r.until("a request", func() bool { return e.started.Load() > 0 })
	r.stopDrain()
	if n := r.backlog(); n != 10 {
		t.Errorf("%d records are unconfirmed after the stop, want 10", n)
	}
	var producers sync.WaitGroup
	var pushed atomic.Int64
	for i := range 3 {
		producers.Go(func() {
			for k := 0; ; k++ {
				if err := r.append(fmt.Sprint("late ", i, "-", k)); err != nil {
					if !errors.Is(err, wab.ErrClosed) {
						t.Errorf("a push: %v, want ErrClosed", err)
					}
					return
				}
				pushed.Add(1)
			}
		})
	}
	r.until("some pushes", func() bool { return pushed.Load() > 100 })
	r.halt()
	producers.Wait()
	close(free)
	r.open()
	r.deliver(e, stopsSoon)
	r.ledger(e, 0)
}

// A damaged record is skipped, counted once and quarantined. The surrounding records are delivered.
func testDamagedRecord(t *testing.T, proto protocol) {
	e := (&endpoint{}).start(t, proto)
	disk := vfstest.NewDisk()
	r := newRig(t, disk, nil)
	r.push(numbered("r", 50)...)
	r.halt()
	flip(t, disk, "r-00020")
	r.open()
	r.deliver(e, setup{drain: drain.Options{BatchRecords: 7, MaxInFlight: 1}})
	r.ledger(e, 0, "r-00020")
	r.wantOnce(e)
	if st := r.one.Stats(); st.Damaged != 1 || st.Lost != 1 {
		t.Errorf("damaged %d, lost %d, want 1 and 1", st.Damaged, st.Lost)
	}
	if kept, err := quarantine.List(disk); err != nil || len(kept) != 1 {
		t.Errorf("in quarantine: %+v, %v, want one report", kept, err)
	}
	if n := e.accepted(); n != 49 {
		t.Errorf("%d records arrived, want 49", n)
	}
}

// One rejected record in a thousand is found in about 2·log2(n) requests.
func testOneBadRecord(t *testing.T, proto protocol) {
	const most = 40 // with almost no backoff, the bad record itself is retried often
	for _, status := range []int{http.StatusBadRequest, http.StatusRequestEntityTooLarge} {
		e := (&endpoint{script: rejects(status, "r-00613")}).start(t, proto)
		r := newRig(t, nil, nil)
		r.push(numbered("r", 1000)...)
		r.deliver(e, setup{http: ndjson(), drain: drain.Options{MaxInFlight: 1}})
		r.until("an empty log", func() bool { return r.backlog() == 0 })
		if n := e.started.Load(); n > most {
			t.Errorf("status %d: %d requests, want %d at most", status, n, most)
		}
		r.push("behind")
		r.ledger(e, 1)
		r.wantOnce(e)
		if l := r.letters(); len(l) == 1 && (string(l[0].Payload) != "r-00613" || l[0].Status != status) {
			t.Errorf("status %d: the letter is %q with %d", status, l[0].Payload, l[0].Status)
		}
	}
}

// A backlog of hundreds of segments is delivered with at most one window in memory.
func testManySegments(t *testing.T, proto protocol) {
	const batch, window = 20, 2
	e := &endpoint{}
	r := newRig(t, nil, nil)
	e.script = func(int, http.ResponseWriter, *request) bool {
		if n := r.shard().InFlightRecords; n > batch*window {
			t.Errorf("%d records are in flight, want %d at most", n, batch*window)
		}
		return false
	}
	e.start(t, proto)
	filler := strings.Repeat("f", 6000)
	for i := range 300 {
		all := numbered(fmt.Sprint("r", i), 10)
		for k := range all {
			all[k] += filler
		}
		r.push(all...)
	}
	r.halt()
	r.open()
	if n := r.one.Stats().Segments; n < 250 {
		t.Fatalf("only %d segments", n)
	}
	r.deliver(e, setup{http: ndjson(), drain: drain.Options{BatchRecords: batch, MaxInFlight: window}})
	r.ledger(e, 0)
	r.wantOnce(e)
}

// Requests time out if the server stops reading, never responds, or stalls mid-response. Shutdown
// does not wait for such a server.
func testServerHangs(t *testing.T, proto protocol) {
	e := &endpoint{
		early: func(n int, _ http.ResponseWriter, r *http.Request) bool {
			if n == 0 {
				_, _ = io.CopyN(io.Discard, r.Body, 10) // then stall until the client disconnects
				<-r.Context().Done()
			}
			return n == 0
		},
		script: func(n int, w http.ResponseWriter, q *request) bool {
			if n == 2 {
				w.Header().Set("Content-Length", "1000")
				w.WriteHeader(http.StatusInternalServerError)
				_, _ = io.WriteString(w, "wait")
				_ = http.NewResponseController(w).Flush()
			}
			if n <= 2 {
				<-q.ctx.Done()
			}
			return n <= 2
		},
	}
	e.start(t, proto)
	r := newRig(t, nil, nil)
	r.push("one")
	shortTimeouts := ndjson()
	shortTimeouts.Timeout, shortTimeouts.AnswerTimeout = 100*time.Millisecond, 100*time.Millisecond
	r.deliver(e, setup{http: shortTimeouts})
	r.ledger(e, 0)
	if n := e.started.Load(); n < 4 {
		t.Errorf("%d requests, want 4 or more", n)
	}
	r.wantState(drain.Retrying)
	r.stopDrain()

	free := make(chan struct{})
	hung := (&endpoint{script: hang(free)}).start(t, proto)
	r.push("two")
	r.deliver(hung, setup{http: ndjson(), drain: drain.Options{StopTimeout: 100 * time.Millisecond}})
	r.until("a request", func() bool { return hung.started.Load() > 0 })
	r.stopDrain() // must return without a response
	if n := r.backlog(); n != 1 {
		t.Errorf("%d records are unconfirmed after the stop, want 1", n)
	}
	close(free)
	r.deliver(e, setup{http: ndjson()})
	r.ledger(e, 0)
}

// Delivery resumes after any number of failed attempts.
func testLongOutage(t *testing.T, proto protocol) {
	const outage = 200
	e := &endpoint{script: func(n int, w http.ResponseWriter, _ *request) bool {
		if n >= outage {
			return false
		}
		if n%10 == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader([]int{500, 501, 504, 507}[n%4]) // not 502 or 503, which the sink retries itself
		return true
	}}
	e.start(t, proto)
	r := newRig(t, nil, nil)
	r.push(numbered("r", 5)...)
	r.deliver(e, setup{http: ndjson()})
	r.ledger(e, 0)
	r.wantOnce(e)
	if n := e.started.Load(); n <= outage {
		t.Errorf("%d requests, want more than %d", n, outage)
	}
}

// Malformed or excessive Retry-After values do not stall delivery.
func testRetryAfter(t *testing.T, proto protocol) {
	values := []string{
		"0", "-5", "soon", "1.5", " ", "86400", strings.Repeat("9", 40),
		"Sun, 06 Nov 1994 08:49:37 GMT", "Fri, 31 Dec 9999 23:59:59 GMT", "Sunday, 06-Nov-94 08:49:37 GMT",
	}
	e := &endpoint{script: func(n int, w http.ResponseWriter, _ *request) bool {
		if n < len(values) {
			w.Header().Set("Retry-After", values[n])
			w.WriteHeader([]int{429, 503}[n%2])
		}
		return n < len(values)
	}}
	e.start(t, proto)
	r := newRig(t, nil, nil)
	r.push("one")
	clamped := setup{http: ndjson(), drain: drain.Options{RetryAfterMax: 5 * time.Millisecond}}
	r.deliver(e, clamped)
	r.ledger(e, 0)
	r.wantOnce(e)
	if n := len(e.all()); n != len(values)+1 {
		t.Errorf("%d requests, want %d", n, len(values)+1)
	}
}

// A recovering endpoint gets at most two requests, a retry and a probe, until one succeeds.
func testReturnFromOutage(t *testing.T, proto protocol) {
	const outage, slowly = 30, 20 * time.Millisecond
	var now, responded atomic.Int64
	e := &endpoint{script: func(n int, w http.ResponseWriter, q *request) bool {
		if n < outage {
			w.WriteHeader(http.StatusInternalServerError)
			return true
		}
		if at := now.Add(1); at > 2 && responded.Load() == 0 {
			t.Errorf("%d concurrent requests before the first response", at)
		}
		select { // respond slowly, so that a burst would be visible
		case <-time.After(slowly):
		case <-q.ctx.Done():
		}
		responded.Add(1)
		now.Add(-1)
		return false
	}}
	e.start(t, proto)
	r := newRig(t, nil, nil)
	r.push(numbered("r", 160)...)
	r.deliver(e, setup{http: ndjson(), drain: drain.Options{BatchRecords: 10, MaxInFlight: 8}})
	r.ledger(e, 0)
	r.wantOnce(e)
	r.wantState(drain.Retrying)
}

// A backlog of many megabytes is read once, sequentially.
func testLargeBacklog(t *testing.T, proto protocol) {
	e := (&endpoint{}).start(t, proto)
	dir, err := vfs.OpenDir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	in := vfstest.NewInjector(dir)
	r := newRig(t, in, nil)
	r.halt()
	r.segmentBytes = 4 << 20
	r.open()
	size := int64(0)
	for i := range 20 {
		all := numbered(fmt.Sprint("r", i), 20)
		for k := range all {
			all[k] += strings.Repeat("b", 60<<10)
			size += int64(len(all[k]))
		}
		r.push(all...)
	}
	r.halt()
	r.open() // what it has in memory is gone
	in.Record(vfstest.ReadAt)
	r.deliver(e, setup{http: ndjson(), drain: drain.Options{BatchRecords: 16}})
	r.ledger(e, 0)
	r.wantOnce(e)
	r.stopDrain()
	ends := map[string]int64{}
	read, back := int64(0), 0
	for _, op := range in.Log() {
		read += op.Len
		if op.Off < ends[op.Name]-4096 {
			back++
		}
		ends[op.Name] = op.Off + op.Len
	}
	t.Logf("a backlog of %d bytes: %d bytes in %d reads, %d of them not in sequence", size, read, len(in.Log()), back)
	if read < size || read > size+size/4 {
		t.Errorf("%d bytes were read for a backlog of %d", read, size)
	}
}

// panicSink panics on its first calls, before or after calling the wrapped sink.
type panicSink struct {
	sinks.Sink
	left atomic.Int32
}

func (s *panicSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	n := s.left.Add(-1)
	if n == 0 {
		s.Sink.Deliver(ctx, b)
	}
	if n >= 0 {
		panic(errInjected)
	}
	return s.Sink.Deliver(ctx, b)
}

// A panic in the sink is reported and counts as a failed attempt.
func testSinkPanics(t *testing.T, proto protocol) {
	e := (&endpoint{}).start(t, proto)
	r := newRig(t, nil, nil)
	r.push(numbered("r", 4)...)
	var reported atomic.Int32
	s := setup{http: ndjson(), wrap: func(below sinks.Sink) sinks.Sink {
		p := &panicSink{Sink: below}
		p.left.Store(3)
		return p
	}}
	s.drain.Observer.Panicked = func(_ int, inSink bool, value any, _ []byte) {
		if inSink && value == errInjected {
			reported.Add(1)
		}
	}
	r.deliver(e, s)
	r.ledger(e, 0)
	r.wantState(drain.Retrying)
	if n := r.shard().SinkPanics; n != 3 || reported.Load() != 3 {
		t.Errorf("%d panics counted and %d reported, want 3", n, reported.Load())
	}
	if all := e.all(); len(all) != 2 || all[0].key != all[1].key {
		t.Errorf("%d requests, want 2 with the same key", len(all))
	}
}

// A lone record is delivered without waiting for another record or for shutdown.
func testLoneRecord(t *testing.T, proto protocol) {
	e := (&endpoint{}).start(t, proto)
	r := newRig(t, nil, nil)
	r.deliver(e, setup{drain: drain.Options{Linger: 5 * time.Millisecond}})
	for i, p := range numbered("lone", 5) {
		r.push(p)
		r.until("a lone record", func() bool { return e.accepted() == i+1 })
	}
	r.ledger(e, 0)
	r.wantOnce(e)
}

// Records that arrive at intervals shorter than Linger do not postpone the batch.
func testTrickle(t *testing.T, proto protocol) {
	e := (&endpoint{}).start(t, proto)
	r := newRig(t, nil, nil)
	r.deliver(e, setup{http: ndjson(), drain: drain.Options{Linger: 20 * time.Millisecond}})
	n := 0
	r.until("an arrival within the trickle", func() bool {
		r.push(fmt.Sprint("drop ", n))
		n++
		return e.accepted() > 0
	})
	r.ledger(e, 0)
	r.wantOnce(e)
}

// Producers get acks while the server hangs.
func testAckWhileServerHangs(t *testing.T, proto protocol) {
	free := make(chan struct{})
	e := (&endpoint{script: hang(free)}).start(t, proto)
	r := newRig(t, nil, nil)
	r.deliver(e, setup{http: ndjson(), drain: drain.Options{BatchRecords: 10, MaxInFlight: 2}})
	r.push("first")
	r.until("a request that hangs", func() bool { return e.started.Load() > 0 })
	for _, p := range numbered("r", 500) {
		r.push(p)
	}
	if n := e.accepted(); n != 0 || r.backlog() != 501 {
		t.Errorf("%d records delivered, %d in the log, want 0 and 501", n, r.backlog())
	}
	close(free)
	r.ledger(e, 0)
	r.wantOnce(e)
}

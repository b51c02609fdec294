package handoff

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/delivery/host"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/test/turntest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// This file has the world of a simulation, and the oracle, which is the guarantee of docs/operations/ephemeral-disks.md. The
// engines and the hand-offs are real. They run in virtual time, on disks in memory.

// world is a fleet, its bucket and its endpoints.
type world struct {
	rules host.Rules // of each sink that opens

	env
	t     *testing.T
	luck  *rand.Rand // guarded by mu
	began time.Time

	// These may be set before the first pod starts.
	endpoints    []*endpoint
	keys         [][]byte
	orderKey     string
	batchRecords int
	thresholds   *threshold.Set
	padding      string
	segmentBytes int64
	durability   record.Durability
	maxAge       time.Duration
	window       int

	pods, started []*pod
	background    sync.WaitGroup

	mu      sync.Mutex
	bucket  simBucket
	records map[string]*pushed // by payload
	// givesUp is set by a test that discards records on purpose.
	givesUp bool
	// mayRevive is set once something has happened that may keep the death of a record from reaching the next weir.
	mayRevive  bool
	duplicates int
	// trace has the diary, each request to the bucket and each answer of an endpoint.
	diary, trace strings.Builder
}

// endpoint is the destination of the sinks with one name. Its fields are guarded by world.mu.
type endpoint struct {
	name   string
	index  int
	isDown bool
	// rejects and fails make it answer 400 and 500 for the records with that defect.
	rejects, fails bool
	latency        time.Duration
	// newest has the highest number that has arrived for each volume's order keys.
	newest      map[stream]int
	lastArrival time.Time
}

type stream struct {
	volume *volume
	key    int
}

// pushed is a record, and what became of it for each endpoint.
type pushed struct {
	volume      *volume
	number, key int
	payload     string
	defect      defect
	ackedAt     time.Time
	ackedID     record.ID
	fates       []fate

	isOnDamagedDisk bool
}

// defect says what is wrong with a record.
type defect uint8

const (
	sound defect = iota
	rejected
	failing
)

type fate struct {
	// isRequeued is set once an operator has requeued its dead letter, and so has given up its order.
	isRequeued bool
	isAccepted bool
	acceptedID record.ID
	// objects counts those that have it now.
	objects int
	// isExcused is set if the guarantee did not cover it when its disk was lost.
	isExcused bool
}

func (f *fate) isSafe() bool { return f.isAccepted || f.objects > 0 }

var testKeys = [][]byte{bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)}

// seededReader is a source of random bytes that is safe for concurrent use.
type seededReader struct {
	mu     sync.Mutex
	source *rand.ChaCha8
}

func (r *seededReader) Read(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.Read(b)
}

// simulate runs a history in a world with one endpoint. Go chooses the order of the goroutines.
func simulate(t *testing.T, seed uint64, history func(*world)) {
	simulateInOrder(t, seed, turntest.GoChooses, history)
}

// simulateInOrder needs a history that waits only through the world's env.
func simulateInOrder(t *testing.T, seed uint64, order int, history func(*world)) {
	var w *world
	turntest.InDrawnOrder(t, seed, order, func(t *testing.T) {
		var key [32]byte
		binary.LittleEndian.PutUint64(key[:], seed)
		w = &world{
			env: env{turns: turntest.Of(t).Turns(), random: &seededReader{source: rand.NewChaCha8(key)}},
			t:   t, luck: rand.New(rand.NewPCG(seed, 1)),
			began: time.Now(), records: map[string]*pushed{},
			orderKey: "{.key}", segmentBytes: 64 << 10, durability: record.Durable,
			bucket: simBucket{
				objects: map[string]simObject{}, folders: map[string]bool{}, latency: 50 * time.Millisecond, pageEntries: 1000,
			},
		}
		w.addEndpoint()
		defer w.close()
		history(w)
	})
	// The runtime keeps a sync.Pool for two collections after its last use, and with it the struct that contains it.
	// The codec and the sinks have pools, and lead through their pod to all disks of the world. Ended worlds would so
	// count as live memory, which delays the next collection, during which still more of them end.
	for _, p := range w.started {
		*p = pod{}
	}
}

func (w *world) close() {
	for _, p := range slices.Clone(w.pods) {
		p.kill()
	}
	w.block(w.background.Wait)
	w.pass(time.Minute) // The requests of the dead pods end.
	if !w.t.Failed() {
		return
	}
	w.t.Log("the history:\n" + w.diary.String())
	for _, p := range w.started {
		lines := slices.DeleteFunc(strings.Split(p.log.String(), "\n"), func(line string) bool {
			return !strings.Contains(line, "backlog") && !strings.Contains(line, "hand-off")
		})
		w.t.Logf("%s:\n%s", p.volume.host, strings.Join(lines, "\n"))
	}
}

// pass lets time pass.
func (w *world) pass(d time.Duration) { w.sleep(context.Background(), d) }

func (w *world) addEndpoint() {
	n := len(w.endpoints)
	w.endpoints = append(w.endpoints, &endpoint{
		name: fmt.Sprint("sink-", n), index: n, latency: 10 * time.Millisecond, newest: map[stream]int{},
	})
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) note(format string, args ...any) {
	w.locked(func() {
		fmt.Fprintf(&w.diary, "%v: %s\n", time.Since(w.began), fmt.Sprintf(format, args...))
		w.traceLocked(format, args...)
	})
}

func (w *world) traceLocked(format string, args ...any) {
	if w.turns != nil {
		fmt.Fprintf(&w.trace, "%v: %s\n", time.Since(w.began), fmt.Sprintf(format, args...))
	}
}

func (w *world) allowRevival() { w.locked(func() { w.mayRevive = true }) }

func (w *world) remove(p *pod) {
	w.pods = slices.DeleteFunc(w.pods, func(other *pod) bool { return other == p })
}

func (w *world) setOutage(isDown bool) {
	w.note("the endpoints are down: %v", isDown)
	w.locked(func() {
		for _, e := range w.endpoints {
			e.isDown = isDown
		}
	})
}

func (w *world) setWeather(next weather) {
	w.note("the bucket has weather %d", next)
	w.locked(func() {
		if next == fine && w.bucket.weather != fine {
			w.bucket.fineSince = time.Now()
		}
		w.bucket.weather = next
		w.mayRevive = w.mayRevive || next != fine
	})
}

// objectNames leaves out the objects with which the pods test the bucket.
func (w *world) objectNames() (names []string) {
	w.locked(func() { names = slices.Sorted(maps.Keys(w.bucket.objects)) })
	return slices.DeleteFunc(names, func(name string) bool { return isProbe(Entry{Name: name}) })
}

func (w *world) endpointOf(object string) *endpoint {
	backlog, _, _ := strings.Cut(object, "/")
	sink, _ := backlogName(backlog).sink()
	return w.endpoints[slices.IndexFunc(w.endpoints, func(e *endpoint) bool { return e.name == sink.Name })]
}

// noteUploadLocked returns the records of an object that a pod has written.
func (w *world) noteUploadLocked(path string, data []byte) (records []*pushed) {
	_, text, _ := strings.Cut(path, "/")
	name, _ := parseObjectName(text)
	decoded, _, err := (&codec{keys: func() [][]byte { return testKeys }}).decode(data, name.records)
	if err != nil {
		w.t.Errorf("the object %s cannot be read: %v", path, err)
	}
	if len(w.keys) > 0 && keyIDOf(data) == 0 {
		w.t.Errorf("the object %s is not encrypted", path)
	}
	for _, d := range decoded {
		r := w.records[string(d.Payload)]
		if r == nil {
			w.t.Errorf("the object %s has the record %q, which no producer has pushed", path, d.Payload)
			continue
		}
		records = append(records, r)
	}
	return records
}

func (w *world) setObjectLocked(path string, o simObject) {
	_, existed := w.bucket.objects[path]
	w.bucket.objects[path] = o
	if existed {
		return
	}
	for _, r := range o.records {
		r.fates[w.endpointOf(path).index].objects++
	}
}

// deleteObjectLocked checks the invariant.
func (w *world) deleteObjectLocked(path string) {
	o := w.bucket.objects[path]
	delete(w.bucket.objects, path)
	for _, r := range o.records {
		f := &r.fates[w.endpointOf(path).index]
		f.objects--
		if !f.isSafe() && !w.givesUp {
			w.t.Errorf("record %d has left the bucket with %s, undelivered and in no other object", r.number, path)
			return
		}
	}
}

// receiveLocked checks each record against its ack, and its first arrival against the order.
func (w *world) receiveLocked(e *endpoint, b sinks.Batch) (outcomes []sinks.Outcome) {
	for i := range b.Records {
		got := &b.Records[i]
		r := w.records[string(got.Payload)]
		w.traceLocked("%s gets %s", e.name, got.ID)
		if r != nil && r.defect == failing && e.fails {
			outcomes = append(outcomes, sinks.Outcome{Verdict: sinks.Retry, Status: 500, Reason: "broken"})
			continue
		}
		if r != nil && r.defect == rejected && e.rejects {
			outcomes = append(outcomes, sinks.Outcome{Verdict: sinks.Reject, Isolated: true, Status: 400, Reason: "invalid"})
			continue
		}
		outcomes = append(outcomes, sinks.Outcome{Verdict: sinks.Delivered})
		if r == nil {
			if got.Origin.Source != "outbox" {
				w.t.Errorf("%s got the record %q, which no producer has pushed", e.name, got.Payload)
			}
			continue
		}
		hasItsOrigin := got.Origin.Host == r.volume.host && got.Origin.Source == "socket"
		f := &r.fates[e.index]
		// The log gives a later time to the records of a group whose header is damaged.
		hasItsTime := got.Appended.Equal(r.ackedAt) || r.isOnDamagedDisk && got.Appended.After(r.ackedAt)
		hasOtherID := f.isAccepted && got.ID != f.acceptedID
		if !hasItsOrigin || !hasItsTime || hasOtherID {
			w.t.Errorf("record %d arrived as %s from %s, with the time %v", r.number, got.ID, got.Origin.Host, got.Appended)
		}
		if f.isAccepted {
			w.duplicates++
			continue
		}
		f.isAccepted = true
		f.acceptedID = got.ID
		e.lastArrival = time.Now()
		w.checkOrderLocked(e, r)
	}
	return outcomes
}

// checkOrderLocked wants the first arrivals of each order key in the order of their acks. A dead letter that comes
// back to life breaks that order.
func (w *world) checkOrderLocked(e *endpoint, r *pushed) {
	mayBeLate := r.defect != sound && (r.fates[e.index].isRequeued || w.mayRevive)
	if w.orderKey == "" || mayBeLate || r.volume.isDisordered {
		return
	}
	s := stream{r.volume, r.key}
	if newest := e.newest[s]; r.number < newest {
		w.t.Errorf("at %v, record %d arrived at %s after record %d", time.Since(w.began), r.number, e.name, newest)
		return
	}
	e.newest[s] = r.number
}

// wasFineLocked reports whether the bucket has worked since some time before from, so that no failure is left over.
func (w *world) wasFineLocked(from time.Time) bool {
	return w.bucket.weather == fine && w.bucket.fineSince.Add(2*requestTimeout).Before(from)
}

// checkKill wants each record to be safe that the pod has had for two intervals and one upload.
func (w *world) checkKill(p *pod) {
	w.mu.Lock()
	defer w.mu.Unlock()
	covered := time.Now().Add(-2*simInterval - w.bucket.latency)
	hadTime := p.thawed == nil && p.runningSince.Before(covered) && w.wasFineLocked(covered)
	if !hadTime || w.givesUp {
		return
	}
	for _, r := range p.volume.pushed {
		isUnsafe := func(f fate) bool { return !f.isSafe() && !f.isExcused }
		if r.ackedAt.Before(covered) && slices.ContainsFunc(r.fates, isUnsafe) {
			w.t.Errorf("at %v, record %d has had no copy for %v", time.Since(w.began), r.number, time.Since(r.ackedAt))
			return
		}
	}
}

// checkStop wants a stop to be complete if the bucket works, and each record to be safe if the stop claims that.
func (w *world) checkStop(p *pod, results []Result, began time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, result := range results {
		if !result.IsComplete && w.wasFineLocked(began) {
			w.t.Errorf("at %v, the stop of %s is incomplete", time.Since(w.began), p.volume.host)
		}
		for _, r := range p.volume.pushed {
			if f := r.fates[i]; result.IsComplete && !f.isSafe() && !f.isExcused && !w.givesUp {
				w.t.Errorf("at %v, record %d has no copy after a complete stop", time.Since(w.began), r.number)
				break
			}
		}
	}
}

// excuseUnsafe is called when a volume loses records. The checks above have shown that it may lose these.
func (w *world) excuseUnsafe(v *volume) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range v.pushed {
		for i := range r.fates {
			r.fates[i].isExcused = r.fates[i].isExcused || !r.fates[i].isSafe()
		}
	}
}

// missing counts the deliveries that are owed.
func (w *world) missing() (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.records {
		for _, f := range r.fates {
			if !f.isAccepted && !f.isExcused {
				n++
			}
		}
	}
	return n
}

// overdue counts the deliveries that no defective record may delay, of the records that the bucket or a pod has.
func (w *world) overdue() (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.records {
		isOnAPod := slices.ContainsFunc(w.pods, func(p *pod) bool { return p.volume == r.volume })
		for _, f := range r.fates {
			if r.key < orderKeys && !f.isAccepted && (f.objects > 0 || isOnAPod && !f.isExcused) {
				n++
			}
		}
	}
	return n
}

// await returns once done is true, and fails the test if that takes longer than limit.
func (w *world) await(what string, limit time.Duration, done func() bool) {
	w.t.Helper()
	for deadline := time.Now().Add(limit); !done(); w.pass(time.Second / 4) {
		if time.Now().After(deadline) {
			w.t.Fatalf("still waiting for %s after %v: %d deliveries are missing, and the bucket has %q", what, limit,
				w.missing(), w.objectNames())
		}
	}
}

// settle waits until all that is owed has arrived and the bucket is empty. It then compares the ids.
func (w *world) settle(limit time.Duration) {
	w.t.Helper()
	w.await("all records and an empty bucket", limit, func() bool { return w.missing() == 0 && len(w.objectNames()) == 0 })
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.records {
		if slices.ContainsFunc(r.fates, func(f fate) bool { return f.isAccepted && f.acceptedID != r.ackedID }) {
			w.t.Fatalf("record %d has arrived under another id than that of its ack", r.number)
		}
	}
}

func (w *world) wantDuplicates(most int) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.duplicates > most {
		w.t.Errorf("%d records arrived twice, and at most %d may", w.duplicates, most)
	}
}

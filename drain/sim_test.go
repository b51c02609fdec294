package drain_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

var (
	histories    = flag.Int("histories", 0, "number of histories to simulate; default 200, or 50 with -short")
	showRequests = flag.Int("requests", 0, "number of last requests to print for a history that fails")
	firstSeed    = flag.Uint64("seed", 1, "seed of the first history")
)

// keptSeeds are histories that have found a fault in the drain.
var keptSeeds = []uint64{
	8015642, 50024950, 70033188, 70043709, 80014323, 40014660, 60002539, 60045967, 70025271, 90009923,
	69, 231, 2190, 10433, 12856, 14536, 15642, 16360, 23178, 23614, 122804, 128230, 237433, 700006071, 800076872,
	900016421, 900016910, 385, 433, 3909, 324, 535, 4148, 5022, 6523, 936020525, 242208384,
}

// plainSeeds is how many of keptSeeds get nothing from drawWorld, since they found their fault without it.
const plainSeeds = 10

func TestKeptSeeds(t *testing.T) {
	t.Parallel()
	for _, seed := range keptSeeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			orders := testtier.Size(1, 5) // a fault may depend on the order of goroutines
			inOrdersOf(t, seed, orders, func(t *testing.T) { newHistory(t, seed, false).run() })
		})
	}
}

// TestSimulation checks the eight properties of docs/reference/guarantees.md on generated histories. A seed fixes
// the history, and the order of goroutines that wake at the same instant.
func TestSimulation(t *testing.T) {
	t.Parallel()
	n := *histories
	if n == 0 {
		n = 200
		if testing.Short() {
			n = 50
		}
	}
	var mu sync.Mutex
	counts, failed := map[string]int{}, 0
	for seed := *firstSeed; seed < *firstSeed+uint64(n) && failed < 20; seed++ {
		if !t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inOrdersOf(t, seed, 1, func(t *testing.T) {
				h := newHistory(t, seed, false)
				h.run()
				mu.Lock()
				defer mu.Unlock()
				for what, n := range h.counts {
					counts[what] += n
				}
			})
		}) {
			failed++
		}
	}
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%9d %s", counts[what], what)
	}
}

// history generates what happens to a sim, and checks it.
type history struct {
	*sim
	random *rand.Rand
	world  *rand.Rand // draws what drawWorld adds
	counts map[string]int

	bad      []*simAnswer // the answers that bad records get; none if all are good
	outages  []*simAnswer
	flakes   bool
	restarts bool
	// inOrder is set while the settings and the failures so far promise order.
	inOrder       bool
	seriesInOrder bool // the same for a tenant that sends metrics
	// settled is when the endpoint was last repaired.
	settled time.Time
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// some returns up to two of from. It returns none half of the time, so that each kind of trouble is
// also tried alone.
func some[T any](r *rand.Rand, from ...T) (part []T) {
	for range pick(r, 0, 0, 1, 2) {
		part = append(part, pick(r, from...))
	}
	return part
}

func newHistory(t *testing.T, seed uint64, keyed bool) *history {
	r := rand.New(rand.NewPCG(seed, 0))
	c := simConfig{
		concurrency: pick(r, 0, 0, 1, 8), shards: pick(r, 1, 1, 1, 2), routed: r.IntN(4) == 0,
		opts: drain.Options{
			BatchRecords: pick(r, 3, 20, 1000), MaxInFlight: pick(r, 1, 4, 0), NeverOvertake: r.IntN(8) == 0,
		},
	}
	e := &simEndpoint{latency: pick(r, 2*time.Millisecond, 30*time.Millisecond, 100*time.Millisecond)}
	switch r.IntN(12) {
	case 0, 1:
		e.limit, e.overLimit = pick(r, 1, 2, 7), pick(r, sim413, sim429, sim500)
	case 2:
		e.rate = pick(r, 5.0, 50)
	case 3:
		e.slowness = 3 * time.Minute
	case 4:
		c.storeBytes = 4 << 10
	}
	h := &history{
		random: r, counts: map[string]int{"histories": 1}, flakes: r.IntN(4) == 0, restarts: r.IntN(2) == 0,
		bad:     some(r, &sim400, &sim400, &sim413, &sim404, &sim429, &sim500, &sim500, &sim503, &simReset, &simHang, &simLater, &simNamed),
		outages: some(r, &sim400, &sim404, &sim429, &sim500, &sim503, &simReset, &simHang, &simLater, &simRefused),
	}
	if keyed {
		drawKeys(seed, &c, e)
	}
	if c.strict() { // an endpoint that names one record has stored the others
		h.bad = slices.DeleteFunc(h.bad, func(a *simAnswer) bool { return a.Isolated })
	}
	h.drawWorld(seed, c, e)
	h.sim = newSim(t, seed, c, e)
	h.inOrder = c.strict() || !keyed && h.ordered() && len(h.bad) == 0 && !h.flakes && e.rate == 0 &&
		e.server == nil
	h.note("latency %v, limit %d (%s), rate %v, slowness %v", e.latency, e.limit, e.overLimit.name, e.rate, e.slowness)
	h.note("tenants %d, runs of %d, metrics %v, server %v", e.tenants, e.run, e.series, e.server)
	return h
}

func (h *history) ordered() bool {
	return h.opts.MaxInFlight == 1 || h.concurrency == 1 || h.strict()
}

// plain reports whether the endpoint answers at once and as it did before, and can be asked at will.
func (h *history) plain() bool {
	return h.e.rate == 0 && h.e.slowness == 0 && h.storeBytes == 0 && !h.strict() &&
		h.e.server == nil && h.e.tenants == 0 && (!h.keyed() || len(h.bad) == 0) &&
		!slices.Contains(h.bad, &simHang) && !slices.Contains(h.bad, &simLater)
}

func (h *history) run() {
	if h.random.IntN(2) == 0 {
		h.pushSome()
	}
	h.start()
	for range 2 + h.random.IntN(8) {
		switch h.random.IntN(5) {
		case 0:
			h.outage()
		case 1:
			h.flake()
		default:
			h.step()
		}
		h.refuseTenant()
		h.checkSafe()
		h.checkIdle()
	}
	h.finish()
	h.checkLimits()
	h.checkRate()
	h.halt()
	h.close()
}

// step pushes, waits or restarts.
func (h *history) step() {
	switch h.random.IntN(8) {
	case 0, 1, 2, 3:
		h.pushSome()
	case 4:
		h.requeue()
	default:
		if h.restarts {
			h.restart()
		}
	}
	h.wait(time.Duration(h.random.Int64N(int64(pick(h.random, 50*time.Millisecond, time.Second, 20*time.Second)))))
}

func (h *history) pushSome() {
	r := h.random
	all, suffix := make([]*simAnswer, pick(r, 1, 1, 2, 10, 60)), "small"
	shape := "good"
	if len(h.bad) > 0 {
		shape = pick(r, "good", "one bad", "all bad", "run", "every other", "island")
	}
	a, b := r.IntN(len(all)), r.IntN(len(all)+1)
	for i := range all {
		within := min(a, b) <= i && i < max(a, b)
		if shape == "one bad" && i == a || shape == "all bad" || shape == "run" && within ||
			shape == "every other" && i%2 == 0 || shape == "island" && !within {
			all[i] = pick(r, h.bad...)
		}
	}
	if len(all) == 1 {
		suffix = "big"
	}
	names := make([]string, len(h.bad))
	for i, a := range h.bad {
		names[i] = a.name
	}
	shard := r.IntN(h.shards)
	h.note("push %d from %d to shard %d: %s, %d, %d, %v", len(all), len(h.positions), shard, shape, a, b, names)
	h.push(shard, suffix, all...)
}

func (h *history) requeue() {
	var ids []record.ID
	for l, err := range h.dead.List() {
		h.must(err)
		ids = append(ids, l.ID)
	}
	h.note("requeue %d", len(ids))
	if _, err := h.dead.Requeue(h.t.Context(), ids...); err != nil {
		h.t.Fatal(err)
	}
	h.scheduler.Settle()
	h.counts["requeued letters"] += len(ids)
}

func (h *history) restart() {
	how := pick(h.random, "kills", "power cuts", "restarts", "reloads")
	h.note("%s", how)
	h.counts[how]++
	switch how {
	case "kills":
		h.kill(nil)
	case "power cuts":
		h.kill(&vfstest.Choice{Keep: vfstest.Keep(h.random.IntN(3)), Seed: h.random.Uint64()})
	case "restarts":
		h.halt()
		h.close()
		h.open()
		h.start()
	case "reloads":
		h.halt()
		h.opts.BatchRecords = pick(h.random, 3, 20, 1000)
		h.start()
	}
}

func (h *history) flake() {
	if !h.flakes {
		return
	}
	chance := pick(h.random, 0.1, 0.5, 0.8)
	h.note("%v of the requests fail", chance)
	h.counts["flaky periods"]++
	h.locked(func() { h.e.flaky = chance })
	for range 3 {
		h.step()
	}
	h.locked(func() { h.e.flaky = 0 })
	h.note("no longer flaky")
	h.settled = time.Now()
}

// outage makes every request fail for a while, and checks that weir is quiet and honest about it.
func (h *history) outage() {
	if len(h.outages) == 0 {
		return
	}
	a := pick(h.random, h.outages...)
	if a == &sim400 { // one that begins just as a parked record is retried looks like a verdict on that record
		h.until(2*time.Hour, func() bool {
			overflow := h.storeBytes > 0 && len(h.missing()) > 0 // those are parked as soon as there is room
			return !overflow && !slices.ContainsFunc(slices.Collect(maps.Keys(h.letters())), h.good)
		})
	}
	h.note("outage: %s", a.name)
	h.counts["outages"]++
	h.inOrder = h.strict() || h.inOrder && a == &simRefused
	h.seriesInOrder = h.seriesInOrder && (a == &simRefused || neverOvertaken(a))
	h.locked(func() { h.e.outage = a })
	h.wait(h.e.latency + h.queueTime()) // for the answers that are on their way
	if slices.Contains(h.bad, &simHang) || slices.Contains(h.outages, &simHang) {
		h.wait(30 * time.Second)
	}
	parked, requests, began, starts := h.letters(), len(h.requests()), time.Now(), 1
	for range h.random.IntN(4) {
		was := h.drain
		if h.step(); h.drain != was {
			starts++
		}
	}
	length := pick(h.random, time.Second, 20*time.Second, 20*time.Second, 5*time.Minute)
	h.wait(length)
	if length > time.Minute && h.e.slowness == 0 {
		h.checkHonest(a)
	}

	most := 32 * h.shards * max(h.e.tenants, 1)
	if a == &simRefused || a != &sim400 && h.counts["outages"] == 1 && len(h.bad) == 0 && !h.flakes && h.e.rate == 0 && h.e.limit == 0 &&
		h.e.server == nil {
		most = 0
	}
	fresh := h.letters() // after a kill a record may be parked again, which is no further record
	maps.DeleteFunc(fresh, func(id record.ID, l deadletter.Letter) bool {
		_, before := parked[id]
		passedBefore := h.passed(id) // by another tenant, and so deferred
		followsItsKey := h.keyed() && l.Attempts == 0
		return before || passedBefore || followsItsKey || h.isParkedOnArrival(a, &l)
	})
	if n := len(fresh); n > most && (!h.maySortOut(a) || most == 0) {
		h.fail("quiet", "an outage set %d records aside, want at most %d", n, most)
	}
	// Each worker may spend its credit and its opening probes at once, and then makes up to three
	// requests for each backoff, which is 2.5 s on average.
	lanes := 2 * h.shards * max(h.e.tenants, 1)
	most = lanes * (starts*150 + int(2*time.Since(began).Seconds()))
	if n := len(h.requests()) - requests; n > most {
		h.fail("quiet", "%d requests in an outage of %v, want at most %d", n, time.Since(began), most)
	}
	h.counts["checks: quiet"]++

	letters := h.letters() // after a kill, a parked record may be in the log too
	pending := slices.DeleteFunc(h.inLog(), func(n int) bool { _, ok := letters[h.e.records[n].id]; return ok })
	h.locked(func() { h.e.outage, requests = nil, len(h.e.requests) })
	h.note("the outage ends")
	h.settled = time.Now()
	if len(h.bad) == 0 && h.shards == 1 && h.e.limit == 0 && h.plain() && !h.keyed() && !h.opts.FreshFirst &&
		len(pending) > 0 && h.random.IntN(2) == 0 {
		h.checkOldestFirst(pending, requests)
	}
}

// checkOldestFirst checks that after an outage the front goes first, but for a probe.
func (h *history) checkOldestFirst(pending []int, requests int) {
	parked := h.everParked()
	h.wait(90 * time.Second)
	// A rejection that was on its way may have parked the front, which then comes by another lane.
	if pending = pending[min(h.everParked()-parked, len(pending)):]; len(pending) == 0 {
		return
	}
	before := 0
	for _, q := range h.requests()[requests:] {
		switch {
		case slices.Contains(q.records, pending[0]):
			h.counts["checks: oldest first"]++
			return
		case q.accepted && slices.Contains(pending, q.records[0]):
			if before++; before > 1+cmp.Or(h.opts.MaxInFlight, 4)*max(h.concurrency, 1) {
				h.fail("quiet", "after an outage, %d requests went before the oldest record, %d", before, pending[0])
			}
		}
	}
	h.fail("live", "90 s after an outage, the oldest record, %d, was not sent", pending[0])
}

// checkHonest checks that each shard with records names the outage that it is in.
func (h *history) checkHonest(a *simAnswer) {
	want := map[*simAnswer]drain.Trouble{
		&sim400: drain.RejectsAll, &sim404: drain.Denied, &sim429: drain.Throttled, &sim503: drain.Throttled,
		&simLater: drain.Throttled, &sim500: drain.Outage, &simReset: drain.Outage, &simRefused: drain.Unreachable,
	}[a]
	if want == "" || h.storeBytes > 0 || h.keyed() && len(h.letters()) > 0 { // the log may wait for those
		return
	}
	for _, n := range h.inLog() {
		st := h.drain.Stats().Shards[h.e.records[n].shard]
		if st.State != drain.Retrying && st.State != drain.Held || st.Trouble != want {
			h.fail("honest", "in an outage with %s, a shard is %v (%s), want %s", a.name, st.State, st.Trouble, want)
		}
	}
	h.counts["checks: honest"]++
}

// checkIdle checks that no shard is idle while a record waits for longer than the linger.
func (h *history) checkIdle() {
	h.wait(0)
	for _, n := range h.inLog() {
		r := h.e.records[n]
		if h.drain.Stats().Shards[r.shard].State == drain.Idle && time.Since(r.pushed) > 250*time.Millisecond {
			h.fail("honest", "a shard is idle while record %d waits", n)
		}
	}
}

func (h *history) good(id record.ID) bool {
	return slices.ContainsFunc(h.e.records, func(r *simRecord) bool { return r.id == id && r.bad == nil })
}

// operate does what the status asks of an operator who wants everything delivered.
func (h *history) operate() {
	h.operateKeys()
	for _, st := range h.drain.Stats().Shards {
		n := slices.IndexFunc(h.e.records, func(r *simRecord) bool { return r.id == st.Blocking.ID })
		if n >= 0 && h.e.records[n].bad != nil && h.storeBytes == 0 {
			h.must(h.drain.SetAside(h.t.Context(), st.Blocking.ID))
			h.scheduler.Settle()
			h.counts["records set aside by the operator"]++
		}
	}
}

// finish repairs the endpoint, and checks that every good record arrives, once and in order.
func (h *history) finish() {
	if h.plain() && !h.keyed() && h.random.IntN(2) == 0 {
		h.checkPrompt()
	}
	stuck := h.storeBytes > 0 && len(h.bad) > 0 && (h.strict() || h.keyed() || len(h.positions) > min(h.opts.BatchRecords, 32))
	if stuck { // more bad records than the store and the window hold
		h.halt()
		h.close()
		h.storeBytes = 0
		h.open()
		h.start()
	}
	if h.keyed() && !h.until(h.timeToSortOut(), func() bool { return len(h.unblocked()) == 0 }) {
		h.fail("live", "records wait for a bad record of another key: %v", h.unblocked())
	}
	if !h.until(h.timeToSortOut(), func() bool { h.operate(); return len(h.missing()) == 0 }) {
		h.fail("live", "good records did not arrive: %v", h.missing())
	}
	h.wait(time.Second)
	h.checkSafe()
	if !h.until(time.Hour, func() bool { return len(h.inLog()) > 0 || h.backlog() == 0 }) {
		h.fail("live", "every record is finished, but the cursor does not move")
	}
	letters := h.letters()
	for id, l := range letters {
		if h.good(id) && l.State() == "final" {
			h.fail("no good record stays dead", "%s is a final dead letter", l.Payload)
		}
		h.counts["dead letters: "+l.State()]++
	}
	h.locked(func() {
		newest, seen := map[int]int{}, map[int]bool{}
		for _, q := range h.e.requests {
			for _, n := range q.records {
				if shard := h.laneOf(n); q.accepted && !seen[n] && h.keepsOrder(n) && n < newest[shard] {
					h.fail("order", "record %d arrived after %d", n, newest[shard])
				} else if q.accepted {
					newest[shard], seen[n] = max(n, newest[shard]), true
				}
			}
		}
		for n, r := range h.e.records {
			if r.accepted > 1+r.excused {
				h.fail("no needless duplicates", "record %d arrived %d times, want %d", n, r.accepted, 1+r.excused)
			}
			h.counts["duplicates after kills"] += max(r.accepted-1, 0)
			if h.counts["records"]++; r.bad != nil {
				h.counts["bad records"]++
			}
		}
		if h.e.impatient > 0 {
			h.fail("patient", "%d requests were canceled while their bytes flowed", h.e.impatient)
		}
		h.counts["requests"] += len(h.e.requests)
	})
	if h.keyed() {
		h.checkKeyOrder(h.counts["kills"]+h.counts["power cuts"]+h.counts["requeued letters"] > 0)
	}
	if h.inOrder {
		h.counts["checks: order"]++
	}
	if len(h.bad) == 0 && h.e.limit == 0 && h.concurrency == 0 && h.plain() && h.flakes && !h.keyed() {
		h.checkFullBatches()
	}
}

// checkPrompt pushes a good record, and checks that some good record of its shard arrives within 30 s.
func (h *history) checkPrompt() {
	if len(h.outages) > 0 || h.flakes { // let a backoff, hold or timeout from before run out
		h.wait(time.Until(h.settled.Add(time.Minute)))
	}
	h.note("push a good record")
	h.push(0, "newest", nil)
	began := time.Now()
	const limit = 30 * time.Second
	if !h.until(limit, func() (arrived bool) {
		h.locked(func() {
			arrived = slices.ContainsFunc(h.e.records, func(r *simRecord) bool { return r.shard == 0 && r.lastArrived.After(began) })
		})
		return arrived
	}) {
		h.fail("live", "no good record arrived within %v", limit)
	}
	h.counts[fmt.Sprint("checks: first good record within ", limit)]++
}

// checkFullBatches checks that an endpoint that fails at random gets mostly full batches.
func (h *history) checkFullBatches() {
	const batches, size = 100, 4
	h.halt()
	h.opts.BatchRecords = size
	h.push(0, "small", records(batches*size, nil)...)
	from := len(h.requests())
	h.locked(func() { h.e.flaky = pick(h.random, 0.2, 0.5, 0.8) })
	h.note("a backlog, while %v of the requests fail", h.e.flaky)
	h.start()
	if !h.until(2*time.Hour, func() bool { return len(h.missing()) == 0 }) {
		h.fail("live", "good records did not arrive: %v", h.missing())
	}
	full := 0
	for _, q := range h.requests()[from:] {
		if q.accepted && len(q.records) == size {
			full++
		}
	}
	if full < batches*2/3 {
		h.fail("fast when flaky", "%d of %d batches arrived whole", full, batches)
	}
	h.counts["checks: full batches"]++
}

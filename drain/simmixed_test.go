package drain_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// keptMixedSeeds are mixed histories that have found a fault, or that reach a rare case.
var keptMixedSeeds = []uint64{
	83,        // a hub asks for order while new records are ready
	110,       // a busy key has no room left in the store
	117,       // the store fails as a slow call moves; a stop follows the repair of the store
	271,       // two saves of the cursor are torn
	26441966,  // a slow call with a record without its key moves to the store, and the cursor is not saved
	440922704, // dead letters fill half of the store under never_overtake
}

// TestSimulationOfMixedFeatures has each way to order records meet failing disks, expiry, rate limits, pauses, discards
// and crashes. With -v, it prints how often they have met.
func TestSimulationOfMixedFeatures(t *testing.T) {
	t.Parallel()
	seeds := slices.Clone(keptMixedSeeds)
	for n := range uint64(max(*histories, testtier.Size(0, 48))) {
		seeds = append(seeds, *firstSeed+n)
	}
	counts := map[string]int{}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				m := newMixed(t, seed, orderings[seed%uint64(len(orderings))])
				m.run()
				for what, n := range m.counts {
					counts[fmt.Sprint(m.ordering, ": ", what)] += n
				}
			})
		})
	}
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%9d %s", counts[what], what)
	}
}

// ordering is the order setting of a mixed history, and the traffic that makes it matter.
type ordering string

const (
	unordered  ordering = "unordered"
	fewKeys    ordering = "few keys"
	busyKeys   ordering = "busy keys" // they are spilled
	freshFirst ordering = "fresh first"
)

var orderings = []ordering{unordered, fewKeys, busyKeys, busyKeys, freshFirst, freshFirst}

// mixed is a history in which records may be given up, and disks may fail.
type mixed struct {
	*history
	ordering ordering
	ballast  int64 // bytes of dead letters that the store has from the start

	keysMu   sync.Mutex
	keys     []int // of each record
	busyKeys int

	// The sink reads these.
	paused, hubAsksForOrder, discarding atomic.Bool

	disk diskTrouble
	// What was delivered in this period may not be on disk. The end is zero until the disk is repaired.
	unsavedFrom, unsavedUntil time.Time

	losses lossAccount
}

func newMixed(t *testing.T, seed uint64, o ordering) *mixed {
	r := rand.New(rand.NewPCG(seed, 10))
	m := &mixed{ordering: o, busyKeys: pick(r, 1, 3)}
	m.history = &history{
		random: r, counts: map[string]int{"histories": 1}, flakes: r.IntN(2) == 0,
		bad: some(r, &sim400, &sim404, &sim429, &sim500, &sim500, &simHang, &simNamed),
	}
	c := simConfig{concurrency: pick(r, 0, 0, 8, 64), shards: pick(r, 1, 1, 2), routed: r.IntN(4) == 0}
	c.opts = drain.Options{BatchRecords: pick(r, 8, 30), MaxAge: pick(r, 0, 0, 4*time.Second, 30*time.Second)}
	c.wrap = func(s *simSink) sinks.Sink {
		return &checkedSink{askingHubSink: askingHubSink{s, &m.hubAsksForOrder}, m: m}
	}
	e := &simEndpoint{latency: pick(r, 30*ms, 30*ms, 600*ms)}
	switch r.IntN(6) {
	case 0:
		c.opts.RequestRateLimit = pick(r, 5.0, 100)
	case 1:
		c.opts.RateLimit = pick(r, 50, 300)
	case 2:
		c.opts.ByteRateLimit = 2000
	}
	switch o {
	case fewKeys:
		drawKeys(seed, &c, e)
		c.storeBytes = pick[int64](r, 0, 0, 64<<10)
	case busyKeys:
		withKeys(&c, e, m.keyOfRecord)
		c.shards = 1
		c.opts.NeverOvertake = r.IntN(2) == 0
		e.slowness = pick(r, 0, 10*time.Second)
		if r.IntN(4) == 0 {
			c.storeBytes = 20 << 20
			m.ballast = c.storeBytes / 2
		}
	case freshFirst:
		c.opts.FreshFirst = true
		if r.IntN(2) == 0 { // only then is a hub's order certain
			m.bad = nil
			m.flakes = false
		}
	}
	m.sim = newSim(t, seed, c, e)
	m.note("%s; latency %v, max age %v, limits of %v requests, %d records and %d bytes", o, e.latency, c.opts.MaxAge,
		c.opts.RequestRateLimit, c.opts.RateLimit, c.opts.ByteRateLimit)
	return m
}

func (m *mixed) keyOfRecord(n int) int {
	if isBallast := n < 0; isBallast { // without a key, it would block the records that have none
		return firstQuietKey + 200
	}
	m.keysMu.Lock()
	defer m.keysMu.Unlock()
	return m.keys[n]
}

func (m *mixed) run() {
	m.storeBallast()
	m.startDrain()
	defer m.close()
	defer m.halt()
	for range 12 {
		if !m.disk.logIsFull {
			m.pushTraffic()
		}
		for range 2 {
			m.disturb()
			m.pass(time.Duration(m.random.Int64N(int64(pick(m.random, 300*ms, 2*time.Second, 8*time.Second)))))
		}
		if m.t.Failed() {
			return
		}
	}
	m.recover()
}

// storeBallast fills the share of the store that busy keys may use with the dead letters of earlier records.
func (m *mixed) storeBallast() {
	const size = 1 << 20
	for n := range m.ballast / size {
		r := record.Record{Payload: make([]byte, size)}
		copy(r.Payload, "-1 ") // the number of no record
		r.ID = record.ComputeID("ballast", uint64(n), nil)
		m.must(m.dead.Add(m.t.Context(), deadletter.Letter{Record: r, Attempts: 1, Died: time.Now()}))
	}
}

func (m *mixed) pushTraffic() {
	r := m.random
	switch {
	case m.ordering == busyKeys:
		m.pushBusyKeys()
	case m.ordering == freshFirst && r.IntN(3) == 0:
		m.pushBacklog(r.IntN(m.shards))
	default:
		m.pushSome()
	}
}

// pushBacklog pushes more than the window holds, and more than one read of the disk yields.
func (m *mixed) pushBacklog(shard int) {
	m.note("push a backlog from %d to shard %d", len(m.positions), shard)
	m.push(shard, strings.Repeat("x", 500), records(400, nil)...)
}

// pushBusyKeys alternates busy keys with others. Each record that a busy key leaves behind is a hole in the cursor.
func (m *mixed) pushBusyKeys() {
	r := m.random
	var keys []int
	for range pick(r, 5, 5, 600) {
		keys = append(keys, 1+r.IntN(m.busyKeys), pick(r, 0, firstQuietKey+r.IntN(200), firstQuietKey+r.IntN(200)))
	}
	answers := records(len(keys), nil)
	if len(m.bad) > 0 && r.IntN(3) == 0 {
		answers[r.IntN(len(answers))] = pick(r, m.bad...)
	}
	m.note("push %d from %d", len(keys), len(m.positions))
	m.keysMu.Lock()
	m.keys = append(m.keys, keys...)
	m.keysMu.Unlock()
	m.push(0, pick(r, "small", "big"), answers[0])
	m.push(0, "small", answers[1:]...)
}

// disturb changes one thing.
func (m *mixed) disturb() {
	r := m.random
	switch r.IntN(12) {
	case 0, 1, 2:
		m.changeDisks()
	case 3, 4:
		m.changeEndpoint()
	case 5, 6:
		m.restartSomehow()
	case 7:
		m.setPaused(!m.paused.Load() && r.IntN(2) == 0)
	case 8:
		m.discard(pick[int64](r, 0, 1000, 10_000))
	case 9:
		m.requeueSome()
	case 10, 11:
		m.setPaused(false)
		if m.ordering == freshFirst {
			m.changeHub()
		}
	}
}

// changeHub has the hub ask for order, or stop asking. It asks when that is hardest: new records have been read, and
// the disk is slow to yield the backlog.
func (m *mixed) changeHub() {
	if m.hubAsksForOrder.Load() || m.disk.logIsFull {
		m.note("the hub needs no order")
		m.hubAsksForOrder.Store(false)
		return
	}
	m.pushBacklog(0)
	m.pass(1500 * ms)
	m.push(0, "small", records(100, nil)...)
	m.pass(300 * ms)
	m.note("the hub asks for order")
	m.hubAsksForOrder.Store(true)
	slowRead := vfstest.NewGate()
	m.logFaults.Add(vfstest.Fault{Kinds: vfstest.ReadAt, Name: "*/seg_*", Gate: slowRead})
	m.pass(5 * time.Second)
	slowRead.Release()
	m.scheduler.Settle()
}

func (m *mixed) changeDisks() {
	if m.disk.name != "" {
		m.repairDisks()
		return
	}
	m.breakDisks(drawDiskTrouble(m.random))
}

func (m *mixed) breakDisks(trouble diskTrouble) {
	if m.isAllSaved() {
		m.unsavedFrom = time.Now().Add(-saveTime)
	}
	m.unsavedUntil = time.Time{}
	m.disk = trouble
	m.note("%v", m.disk)
	m.counts[m.disk.name]++
	m.setDiskTrouble(m.disk)
}

func (m *mixed) repairDisks() {
	if m.disk.name == "" {
		return
	}
	m.note("the disks are repaired")
	producersWereRefused := m.disk.logIsFull
	m.disk = diskTrouble{}
	m.unsavedUntil = time.Now().Add(repairTime)
	m.setDiskTrouble(m.disk)
	if producersWereRefused { // the log looks for space every second
		m.pass(2 * time.Second)
	}
}

// isAllSaved reports whether no trouble of a disk can still have an effect.
func (m *mixed) isAllSaved() bool { return m.disk.name == "" && time.Now().After(m.unsavedUntil) }

func (m *mixed) changeEndpoint() {
	r, e := m.random, m.e
	m.locked(func() {
		switch {
		case e.outage != nil || e.flaky > 0:
			e.outage = nil
			e.flaky = 0
			m.note("the endpoint is repaired")
		case m.flakes:
			e.flaky = pick(r, 0.02, 0.3, 1)
			e.flake = pick(r, &sim500, &sim429, &simHang, &simLater)
			m.note("%v of the requests get %s", e.flaky, e.flake.name)
		default:
			e.outage = &simRefused
			m.note("the endpoint is unreachable")
		}
	})
}

func (m *mixed) setPaused(to bool) {
	if to == m.paused.Load() {
		return
	}
	m.note("paused: %v", to)
	m.paused.Store(to)
	if to {
		m.counts["pauses"]++
		m.drain.Pause()
	} else {
		m.drain.Resume()
	}
	m.scheduler.Settle()
}

func (m *mixed) requeueSome() {
	var ids []record.ID
	for _, r := range m.e.records {
		if r.bad != nil && m.dead.Has(r.id) {
			ids = append(ids, r.id)
		}
	}
	n, err := m.dead.Requeue(m.t.Context(), ids...)
	m.note("requeue %d: %v", n, err)
	m.mustUnlessDiskFails(err)
	m.scheduler.Settle()
}

func (m *mixed) mustUnlessDiskFails(err error) {
	if err != nil && m.disk.name == "" {
		m.fail("live", "a command has failed on sound disks: %v", err)
	}
}

func (m *mixed) discard(keepBytes int64) {
	m.note("discard all but %d bytes", keepBytes)
	m.discarding.Store(true)
	defer m.discarding.Store(false)
	m.locked(func() {
		m.e.stopping = true
		for _, r := range m.e.records {
			if r.inCall { // the call is canceled
				r.excused++
			}
		}
	})
	before := m.letters()
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	n, err := m.drain.Discard(ctx, keepBytes)
	m.scheduler.Settle()
	m.locked(func() { m.e.stopping = false })
	m.note("%d are discarded: %v", n, err)
	m.mustUnlessDiskFails(err)
	if ctx.Err() != nil {
		m.fail("live", "a discard does not end")
	}
	m.checkLosses()
	m.checkDiscard(before, keepBytes == 0 && err == nil)
}

func (m *mixed) restartSomehow() {
	r := m.random
	how := pick(r, "kills", "power cuts", "restarts", "reloads")
	m.note("%s", how)
	m.counts[how]++
	switch how {
	case "kills":
		m.crash(nil)
	case "power cuts":
		m.crash(&vfstest.Choice{Keep: vfstest.Keep(r.IntN(3)), Seed: r.Uint64()})
	default:
		m.halt()
		m.checkLosses()
	}
	isCrash := how == "kills" || how == "power cuts"
	if m.disk.name != "" || isCrash && !m.isAllSaved() { // an orderly stop stores everything on a disk that works
		m.excuseUnsaved()
	}
	if how != "reloads" {
		m.reopen()
	}
	m.opts.BatchRecords = pick(r, 8, 30)
	m.startDrain()
}

// excuseUnsaved allows one more duplicate of each record whose delivery a disk may have failed to store.
func (m *mixed) excuseUnsaved() {
	m.locked(func() {
		for _, r := range m.e.records {
			if r.accepted > 0 && r.touched.After(m.unsavedFrom) {
				r.excused++
			}
		}
	})
}

func (m *mixed) reopen() {
	m.countDiskFailures()
	m.close()
	m.open()
	m.checkLosses()
	m.setDiskTrouble(m.disk)
}

func (m *mixed) countDiskFailures() {
	m.counts["failed operations of the store"] += len(m.deadFaults.Fired())
	m.counts["failed operations of a cursor"] += len(m.logFaults.Fired())
}

func (m *mixed) startDrain() {
	m.paused.Store(false)
	if m.drain != nil {
		m.losses.ofEarlierDrains = m.countedLosses()
	}
	m.expectResends()
	m.opts.Started = time.Now()
	m.start()
}

// pass lets time pass, and checks the records every second.
func (m *mixed) pass(d time.Duration) {
	for ; d > 0; d -= time.Second {
		m.wait(min(d, time.Second))
		m.checkLosses()
		m.checkRoomOfStuckKeys()
		m.countActivity()
	}
}

// checkRoomOfStuckKeys checks that busy keys leave half of the store to the others.
func (m *mixed) checkRoomOfStuckKeys() {
	st := m.dead.Stats()
	if st.Backlog.Charged > st.MaxBytes/2-m.ballast {
		m.fail("room", "busy keys have taken %d bytes, although dead letters fill %d of %d", st.Backlog.Charged,
			m.ballast, st.MaxBytes)
	}
}

func (m *mixed) countActivity() {
	var active []string
	if m.dead.Stats().Backlog.Letters > 0 {
		active = append(active, "a spill")
	}
	if slices.ContainsFunc(m.drain.Stats().Shards, func(st drain.ShardStats) bool { return st.Fresh.Active }) {
		active = append(active, "new records first")
	}
	if m.disk.name != "" {
		active = append(active, "trouble of a disk")
	}
	if len(active) > 0 {
		m.counts["seconds with "+strings.Join(active, " and ")]++
	}
}

// recover repairs everything, and checks that each good record that was not given up arrives, once and in order.
func (m *mixed) recover() {
	m.locked(func() {
		m.e.outage = nil
		m.e.flaky = 0
	})
	m.setPaused(false)
	m.note("the endpoint is repaired")
	m.repairDisks()
	if len(m.bad) == 0 && !m.flakes { // no record needs the store
		m.deliverOnAFullDisk()
	}
	m.repairDisks()
	m.pass(repairTime)
	if m.storeBytes > 0 { // it may be full of records that wait for bad ones
		m.storeBytes = 0
		m.halt()
		m.checkLosses()
		m.reopen()
		m.startDrain()
	}
	if m.keyed() {
		m.await("records wait for a bad record of another key", func() bool { return len(m.unblocked()) == 0 })
	}
	m.awaitGoodRecords()
	m.awaitFreedSpace()
	m.wantNoNeedlessDuplicates()
	if m.keyed() {
		m.checkKeyOrder(true)
	}
	m.countDiskFailures()
}

// deliverOnAFullDisk fills the disk under a backlog, which must arrive all the same.
func (m *mixed) deliverOnAFullDisk() {
	m.pushTraffic()
	m.pass(time.Duration(m.random.Int64N(int64(3 * time.Second))))
	m.breakDisks(fullDisk())
	m.awaitGoodRecords()
	m.counts["checks: delivery on a full disk"]++
}

// await checks the records until done reports true, and fails with the complaint if that takes too long.
func (m *mixed) await(complaint string, done func() bool) {
	isOver := func() bool {
		m.checkLosses()
		return m.t.Failed() || done()
	}
	if !m.until(m.timeToSortOut(), isOver) {
		m.fail("live", "%s; missing: %v; the log keeps %d, and the store %+v", complaint, m.missing(), m.backlog(),
			m.dead.Stats())
	}
}

func (m *mixed) awaitGoodRecords() {
	m.await("good records did not arrive", func() bool {
		m.operate()
		return len(m.missing()) == 0
	})
}

// awaitFreedSpace checks that neither the log nor the store keeps a finished record.
func (m *mixed) awaitFreedSpace() {
	isKept := func(r *simRecord) bool { return r.bad == nil && m.dead.Has(r.id) }
	m.await("finished records are kept", func() bool {
		m.operate()
		return !slices.ContainsFunc(m.e.records, isKept) && (m.backlog() == 0 || len(m.inLog()) > 0)
	})
}

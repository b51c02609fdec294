package wab

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/internal/progress"
	"github.com/weir-agent/weir/wab/record"
)

// spareBuffers is the number of group buffers kept for reuse.
const spareBuffers = 4

// committer implements group commit. Its fields are guarded by mu.
//
// It has no goroutine: producers that wait for a ticket do the I/O, so a lone producer never hands
// off. One at a time holds the write turn, and one the sync turn. A finished turn is offered to one
// sleeping waiter. During a sync the next group gathers and Buffered records can still be written.
type committer struct {
	*shardState
	preparer *preparer
	cursor   *cursorStore
	recent   segfile.Recent // has its own lock

	gather     *group
	writing    *group         // the group being written; nil if the write turn is free
	syncing    bool           // the sync turn is taken
	unsynced   []*group       // written groups with Durable records, in order
	dirty      []*segmentFile // files with unsynced bytes
	dirtySince time.Time      // no unsynced byte was written before this time
	buffers    []*segment.Group
	vetoed     bool // Options.Admit refused the latest append
	unsettled

	// The last group with Durable records, for gatherMoreLocked.
	lastAppends, lastRecords int
	lastSync                 time.Duration
}

// appendLocked adds payloads, whose encoded size is bytes, to one or more groups. For inOrder, see
// Shard.AppendInOrder.
func (c *committer) appendLocked(
	from record.Source, d record.Durability, payloads [][]byte, bytes int64, inOrder bool,
) (Ticket, error) {
	if err := c.admitLocked(bytes); err != nil {
		c.stats.refused += uint64(len(payloads))
		return Ticket{}, err
	}
	t := Ticket{commit: c, tier: d}
	for len(payloads) > 0 {
		g, err := c.groupForLocked(segment.RecordBytesFrom(from, len(payloads[0])))
		if err != nil {
			c.stats.refused += uint64(len(payloads))
			if t.head.n == 0 {
				return Ticket{}, err
			}
			t.add(span{n: len(payloads), err: err})
			break
		}
		n := c.fillGroupLocked(g, from, d, payloads)
		t.add(span{g: g, at: g.count - n, n: n})
		payloads = payloads[n:]
		if !inOrder || len(payloads) == 0 {
			continue
		}
		g.full = true
		if err := c.waitLocked(g, d); err != nil {
			c.stats.refused += uint64(len(payloads))
			t.add(span{n: len(payloads), err: err})
			break
		}
	}
	return t, nil
}

// admitLocked returns an error if the shard cannot accept that many bytes.
func (c *committer) admitLocked(bytes int64) error {
	switch {
	case c.closed || !c.writable:
		return ErrClosed
	case c.log.folder.Moved():
		return ErrMoved
	case c.vetoed || c.log.used.Load()+bytes > c.log.limits.maxBytes.Load():
		return ErrFull
	case c.log.folder.LowSpace():
		return alsoMatching{fmt.Errorf("%w: free space is below min_free_bytes", ErrNoSpace), syscall.ENOSPC}
	}
	return nil
}

// fillGroupLocked adds as many payloads as fit, at least one, and returns the count.
func (c *committer) fillGroupLocked(g *group, from record.Source, d record.Durability, payloads [][]byte) int {
	n := 0
	before := g.enc.Bytes()
	for n < len(payloads) && (n == 0 || c.fitsLocked(g, segment.RecordBytesFrom(from, len(payloads[n])))) {
		g.enc.AddFrom(from, payloads[n])
		n++
		g.count++
	}
	g.countSource(from, n)
	c.chargeLocked(g, before, d)
	return n
}

// chargeLocked counts one append with durability d, before which g had that many bytes.
func (c *committer) chargeLocked(g *group, before int64, d record.Durability) {
	grown := g.enc.Bytes() - before
	g.charged += grown
	c.log.used.Add(grown)
	g.appends++
	if d == record.Durable {
		g.durable = true
	} else {
		g.buffered = true
	}
}

// fitsLocked reports whether another record of n bytes fits into the gathering group.
func (c *committer) fitsLocked(g *group, n int64) bool {
	return !g.full && g.count < c.log.opts.GroupRecords &&
		g.enc.Bytes()+n <= c.log.opts.GroupBytes && g.file.holds(g.enc.Bytes()+n+8)
}

// groupForLocked returns a gathering group with space for a record of n encoded bytes. It may
// release mu to wait for a full group to be written, or for the next segment.
func (c *committer) groupForLocked(n int64) (*group, error) {
	for {
		if c.closed {
			return nil, ErrClosed
		}
		g := c.gather
		switch {
		case g != nil && c.fitsLocked(g, n):
			return g, nil
		case g != nil:
			c.flushLocked(g)
		case c.active != nil && c.active.holds(segment.GroupHeaderBytes+n+8):
			return c.newGroupLocked(), nil
		default:
			if err := c.preparer.rotateLocked(segment.GroupHeaderBytes + n + 8); err != nil {
				return nil, err
			}
		}
	}
}

func (c *committer) newGroupLocked() *group {
	f := c.active
	now := c.now()
	g := &group{file: f, time: now.UnixNano(), enc: c.bufferLocked()}
	g.first = f.index + 1
	if w := c.writing; w != nil && w.file == f {
		g.first = w.first + uint64(w.count)
	}
	f.clocks = f.clocks.Read(now, g.first)
	g.enc.Reset(f.header.Nonce, g.first)
	c.gather = g
	return g
}

// flushLocked writes g without waiting for more records. Any error goes to its tickets.
func (c *committer) flushLocked(g *group) {
	g.full = true
	c.waitLocked(g, record.Buffered)
}

func (c *committer) waitSpan(sp *span, d record.Durability) error {
	if sp.g == nil {
		return sp.err
	}
	c.mu.Lock()
	sp.err = c.waitLocked(sp.g, d)
	c.mu.Unlock()
	return sp.err
}

// waitLocked returns the outcome of g's records with durability d. Until that is known, it writes,
// syncs or sleeps, releasing mu while it does. There are no lost wakeups: waiters check for work
// under mu before sleeping, and every turn ends with handoverLocked.
func (c *committer) waitLocked(g *group, d record.Durability) error {
	c.beginWaitLocked()
	defer c.endWaitLocked()
	for {
		if err, ok := g.outcome(d); ok {
			return err
		}
		switch {
		case g == c.gather && c.mayWriteLocked(g, d):
			if d != record.Durable || g.full || !c.gatherMoreLocked(g) {
				c.writeLocked(g)
			}
		case g.written && !c.syncing:
			c.syncLocked()
		default:
			c.sleepLocked(g, d)
		}
	}
}

const (
	// A commit is delayed by at most maxGatherDelay, and at most 1/gatherShare of the last sync.
	maxGatherDelay = 200 * time.Microsecond
	gatherShare    = 3
	// maxGatherYields bounds the delay under a fake clock.
	maxGatherYields = 1000
)

// gatherMoreLocked delays a commit briefly if the previous group was at least twice as large: its
// producers have just been acked and are about to send again. Without the delay a few records would
// get a sync of their own, and all others would wait for the next one. A lone producer is never
// delayed. It reports whether it released mu; then the caller must check again.
func (c *committer) gatherMoreLocked(g *group) bool {
	if g.waited || 2*g.appends > c.lastAppends || 2*g.count > c.lastRecords {
		return false
	}
	g.waited = true
	c.syncing = true // the turn that this group is about to use
	wantAppends, wantRecords, most := c.lastAppends, c.lastRecords, min(maxGatherDelay,
		c.lastSync/gatherShare)
	began := time.Now()
	for yields := 0; yields < maxGatherYields && time.Since(began) < most && g == c.gather &&
		g.appends < wantAppends && g.count < wantRecords; yields++ {
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	c.syncing = false
	if g != c.gather { // another goroutine wrote it, or it failed: pass the turn on
		c.arrived.Broadcast()
		c.handoverLocked()
	}
	return true
}

func (c *committer) sleepLocked(g *group, d record.Durability) {
	ch := &g.syncedCh
	if d != record.Durable {
		ch = &g.writtenCh
	}
	if *ch == nil {
		*ch = make(chan struct{})
	}
	slot := tierSlot(d)
	if g.lead[slot] == nil {
		g.lead[slot] = make(chan struct{}, 1)
	}
	done, lead := *ch, g.lead[slot]
	g.sleepers[slot]++
	c.mu.Unlock()
	select {
	case <-done:
	case <-lead:
	}
	c.mu.Lock()
	g.sleepers[slot]--
}

// writeLocked takes the write turn for the gathering group. It releases mu for the I/O.
func (c *committer) writeLocked(g *group) {
	f := g.file
	before := f.tail
	g.prevEnd, g.prevIndex = f.tail, g.first-1
	g.start = f.place()
	out := g.enc.Seal(g.start, f.synced, g.time)
	g.end = g.start + int64(len(out))
	f.tail = g.end
	c.gather, c.writing = nil, g
	if g.durable {
		c.lastAppends, c.lastRecords = g.appends, g.count
	}
	w := written{file: f.file, name: f.name, from: g.start, to: g.end}
	c.mu.Unlock()
	_, err := w.file.WriteAt(out, g.start)
	if err == nil && g.buffered { // Durable records get the same check after their sync
		err = w.checkName(c.log.fs)
	}
	if err == nil {
		c.recent.Add(f, g.start, out, c.log.limits.segmentBytes.Load())
	}
	c.mu.Lock()
	c.writing = nil
	c.releaseLocked(g)
	if err == nil {
		err = f.failed
	}
	if err != nil {
		c.log.used.Add(-g.charged)
		c.retireLocked(f, "write", fmt.Errorf("wab: write to %s: %w", f.name, err))
		g.fail(fmt.Errorf("%w: %w", ErrRetired, err))
		c.handoverLocked()
		return
	}
	c.log.used.Add(g.end - before - g.charged)
	if g.first == 1 {
		f.first = g.time
	}
	f.off, f.index, f.last = g.end, g.first+uint64(g.count)-1, g.time
	f.lastGroup = g.start
	c.stats.countWritten(g)
	c.stats.groups++
	c.faults.Clear("write")
	fresh := f.off > f.synced && c.markDirtyLocked(f)
	g.setWritten()
	if g.durable {
		c.unsynced = append(c.unsynced, g)
	} else {
		c.arrived.Broadcast()
	}
	signalIf(c.wakeHousekeeper, fresh && !g.durable || f.phase != accepting)
	c.handoverLocked()
}

type syncTarget struct {
	f       *segmentFile
	written // the groups that are not synced yet
	index   uint64
	took    time.Duration
	err     error
}

// syncLocked takes the sync turn and syncs every dirty file, in order. It releases mu for the I/O.
// Only groups written before the sync began count as synced.
func (c *committer) syncLocked() {
	c.syncing = true
	c.dirtySince = time.Now() // this sync does not cover later writes
	targets := make([]syncTarget, 0, 2)
	for _, f := range c.dirty {
		f.syncBegun = f.off
		unsynced := written{file: f.file, name: f.name, from: f.synced, to: f.off}
		targets = append(targets, syncTarget{f: f, written: unsynced, index: f.index})
	}
	c.mu.Unlock()
	for i := range targets {
		began := time.Now()
		targets[i].err = targets[i].file.SyncData()
		targets[i].took = time.Since(began)
		if targets[i].err == nil {
			targets[i].err = targets[i].checkName(c.log.fs)
		}
		if targets[i].err == nil {
			if f := c.log.opts.Observer.Synced; f != nil {
				f(c.number, targets[i].took)
			}
		}
	}
	c.mu.Lock()
	c.syncing = false
	for _, t := range targets {
		c.syncDoneLocked(t)
	}
	c.settleLocked()
	c.arrived.Broadcast()
	signalIf(c.wakeHousekeeper, len(targets) > 1 || len(c.dirty) > 0)
	c.cursor.changedLocked()
	c.handoverLocked()
}

// syncDoneLocked records the result of one file's sync.
func (c *committer) syncDoneLocked(t syncTarget) {
	c.stats.syncs++
	c.stats.syncTimes.Add(t.took, 1)
	c.lastSync = t.took
	switch {
	case t.err != nil:
		c.retireLocked(t.f, "sync", fmt.Errorf("wab: sync %s: %w", t.f.name, t.err))
	case t.f.failed != nil: // retired meanwhile: its groups are nacked
	default:
		c.faults.Clear("sync")
		t.f.synced, t.f.syncedIndex = t.to, t.index
		if t.f.off == t.to {
			c.dropDirtyLocked(t.f)
		}
	}
}

// settleLocked completes the groups that are now synced, in order, and drops the failed ones.
func (c *committer) settleLocked() {
	c.settleProgressLocked()
	rest := c.unsynced[:0]
	for _, g := range c.unsynced {
		switch {
		case g.end <= g.file.synced:
			c.stats.synced += uint64(g.count)
			g.setSynced()
		case g.err != nil:
		default:
			rest = append(rest, g)
		}
	}
	clear(c.unsynced[len(rest):])
	c.unsynced = rest
}

// syncBuffered syncs Buffered records once they are SyncInterval old. It returns when to call
// again.
func (c *committer) syncBuffered() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.dirty) == 0 {
		return 0
	}
	if c.syncing {
		return c.log.opts.SyncInterval
	}
	if due := c.log.opts.SyncInterval - time.Since(c.dirtySince); due > 0 && c.dirty[0].phase == accepting {
		return due
	}
	c.syncLocked()
	return 0
}

// syncAll returns once no sync is running and no file is dirty.
func (c *committer) syncAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.syncing || len(c.dirty) > 0 {
		c.syncOrWaitLocked()
	}
}

// syncOrWaitLocked syncs, or waits for the sync that is running. It releases mu.
func (c *committer) syncOrWaitLocked() {
	if !c.syncing {
		c.syncLocked()
		return
	}
	turnEnded := c.arrived.Next()
	c.mu.Unlock()
	<-turnEnded
	c.mu.Lock()
}

// retireLocked takes a file out of use after a failed write or sync. Its unsynced records are
// nacked, and the gathering group moves to the next file. The file stays readable.
func (c *committer) retireLocked(f *segmentFile, step string, err error) {
	c.faults.Record(step, err)
	if f.failed != nil {
		return
	}
	if f.retire(retired, err); errors.Is(err, ErrRemoved) {
		f.phase = unlinked
	}
	f.tail = f.off
	c.dropDirtyLocked(f)
	nack := fmt.Errorf("%w: %w", ErrRetired, err)
	for _, g := range c.unsynced {
		if g.file == f {
			g.fail(nack)
		}
	}
	c.settleLocked()
	c.arrived.Broadcast()
	if c.active == f {
		c.replaceActiveLocked(nack)
	}
	signal(c.wakePreparer)
	signal(c.wakeHousekeeper)
}

// replaceActiveLocked switches to the prepared segment. Without one, the gathering group fails. So
// does a group with progress, which may follow records that were just nacked.
func (c *committer) replaceActiveLocked(nack error) {
	c.active = nil
	g := c.gather
	if c.preparer.next != nil && (g == nil || c.preparer.next.holds(g.enc.Bytes()+8)) {
		c.preparer.activateLocked()
	}
	switch {
	case g == nil:
	case c.active != nil && len(g.progress) == 0:
		g.file, g.first = c.active, 1
		g.enc.Rebind(c.active.header.Nonce, 1)
	default:
		c.gather = nil
		c.log.used.Add(-g.charged)
		c.releaseLocked(g)
		g.fail(nack)
	}
}

// limitLocked returns how far f can be read, which is up to the first record awaiting its sync, and
// whether that limit is final.
func (c *committer) limitLocked(f *segmentFile) (off int64, index uint64, final bool) {
	if len(c.unsynced) > 0 {
		switch u := c.unsynced[0]; {
		case u.file == f:
			return u.prevEnd, u.prevIndex, false
		case u.file.number < f.number:
			return segment.HeaderBytes, 0, false
		}
	}
	return f.off, f.index, f.final()
}

// mayWriteLocked reports whether the gathering group can be written now. A Durable record also
// needs the sync turn to be free, so that its group keeps growing during another group's sync.
func (c *committer) mayWriteLocked(g *group, d record.Durability) bool {
	return c.writing == nil && (d != record.Durable || g.full || !c.syncing)
}

// handoverLocked wakes one waiter that can use a free turn. Call it whenever a turn ends.
func (c *committer) handoverLocked() {
	if g := c.gather; g != nil && c.writing == nil {
		if g.sleepers[1] > 0 {
			g.offerTurn(1)
			return
		}
		if g.sleepers[0] > 0 && (g.full || !c.syncing) {
			g.offerTurn(0)
			return
		}
	}
	if c.syncing {
		return
	}
	for _, g := range c.unsynced {
		if g.sleepers[0] > 0 {
			g.offerTurn(0)
			return
		}
	}
}

// markDirtyLocked records that f has unsynced bytes, and reports whether it was clean before.
func (c *committer) markDirtyLocked(f *segmentFile) bool {
	if slices.Contains(c.dirty, f) {
		return false
	}
	if len(c.dirty) == 0 {
		c.dirtySince = time.Now()
	}
	c.dirty = append(c.dirty, f)
	return true
}

func (c *committer) dropDirtyLocked(f *segmentFile) {
	c.dirty = slices.DeleteFunc(c.dirty, func(d *segmentFile) bool { return d == f })
}

func (c *committer) bufferLocked() *segment.Group {
	if n := len(c.buffers); n > 0 {
		b := c.buffers[n-1]
		c.buffers = c.buffers[:n-1]
		return b
	}
	return &segment.Group{Codec: c.log.opts.Codec}
}

// releaseLocked keeps g's buffer for reuse, unless a large record has inflated it.
func (c *committer) releaseLocked(g *group) {
	if len(c.buffers) < spareBuffers && int64(g.enc.BufferBytes()) <= 2*c.log.opts.GroupBytes {
		c.buffers = append(c.buffers, g.enc)
	}
	g.enc = nil
}

// group is one group commit. Its fields are guarded by mu, except enc during the write.
type group struct {
	enc  *segment.Group // nil once written
	file *segmentFile
	// first is the index of the first record. start and end are file offsets, assigned when the
	// write begins. prevEnd and prevIndex mark the end of the preceding records.
	first      uint64
	count      int
	tagged     []sourceRun // its records with a source other than 0
	appends    int         // number of Append calls in the group
	waited     bool        // its commit was delayed
	start, end int64
	prevEnd    int64
	prevIndex  uint64
	charged    int64 // bytes counted against the cap
	time       int64
	progress   []progress.Entry // one for each numbered append

	durable  bool // holds a Durable record
	buffered bool // holds a record that is acked once it is written
	full     bool // accepts no more records
	written  bool
	synced   bool
	err      error // final for every record of the group that has no outcome yet

	// Closed when the outcome is known, and created by the first waiter that sleeps.
	writtenCh chan struct{}
	syncedCh  chan struct{}
	lead      [2]chan struct{} // offers a turn; one for Durable waiters, one for Buffered
	sleepers  [2]int
}

func tierSlot(d record.Durability) int {
	if d == record.Durable {
		return 0
	}
	return 1
}

// outcome returns the result for the group's records with durability d, if it is known.
func (g *group) outcome(d record.Durability) (error, bool) {
	switch {
	case g.synced, g.written && d != record.Durable:
		return nil, true
	case g.err != nil:
		return g.err, true
	}
	return nil, false
}

func (g *group) setWritten() {
	g.written = true
	wake(g.writtenCh)
}

func (g *group) setSynced() {
	g.synced = true
	wake(g.syncedCh)
}

// fail sets err as the outcome of all records that have none yet.
func (g *group) fail(err error) {
	if g.err != nil || g.synced {
		return
	}
	g.err = err
	if !g.written {
		wake(g.writtenCh)
	}
	wake(g.syncedCh)
}

func wake(ch chan struct{}) {
	if ch != nil {
		close(ch)
	}
}

// offerTurn wakes one sleeper in slot, which then checks whether it can take a turn.
func (g *group) offerTurn(slot int) {
	select {
	case g.lead[slot] <- struct{}{}:
	default:
	}
}

// Ticket tracks the records of one Append. The caller must call Wait, because waiters do the
// writing. A Ticket is not safe for concurrent use. The zero Ticket has no records.
type Ticket struct {
	commit *committer
	tier   record.Durability
	head   span
	more   []span // used if the records did not fit into one group
}

// span is a range of a ticket's records that share a group, or were refused together.
type span struct {
	g   *group
	at  int // offset of the first record in the group
	n   int
	err error
}

func (t *Ticket) add(p span) {
	if t.head.n == 0 {
		t.head = p
		return
	}
	t.more = append(t.more, p)
}

// Wait blocks until every record has an outcome, and returns nil if all are as durable as
// requested. After an error, Err identifies the records that may not have been stored.
func (t *Ticket) Wait() error {
	if t.head.n == 0 {
		return nil
	}
	first := t.commit.waitSpan(&t.head, t.tier)
	for i := range t.more {
		if err := t.commit.waitSpan(&t.more[i], t.tier); first == nil {
			first = err
		}
	}
	return first
}

// Len returns the number of records.
func (t *Ticket) Len() int {
	n := t.head.n
	for i := range t.more {
		n += t.more[i].n
	}
	return n
}

// Err returns nil if record i (0-based) is as durable as requested. Call it after Wait.
func (t *Ticket) Err(i int) error {
	p, _ := t.span(i)
	return p.err
}

// Coordinate returns the segment address and 1-based index of record i, for record.ComputeID. Call
// it after Wait, and only if Err(i) is nil.
func (t *Ticket) Coordinate(i int) (segment string, index uint64) {
	p, k := t.span(i)
	return p.g.file.addr, p.g.first + uint64(p.at+k)
}

// span returns the span that contains record i, and the record's offset in it.
func (t *Ticket) span(i int) (*span, int) {
	if i < t.head.n {
		return &t.head, i
	}
	i -= t.head.n
	for k := range t.more {
		if i < t.more[k].n {
			return &t.more[k], i
		}
		i -= t.more[k].n
	}
	panic("wab: ticket index out of range") // a bug in the caller, like an index out of range
}

package handoff

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/storage/segment"
)

// adopter delivers other weirs' backlogs to one sink. It stores copies of their records in the log, a window at a time,
// and the engine tells it which of them are finished. The originals stay in the bucket until then.
//
// One goroutine calls its methods, except where a method says otherwise.
type adopter struct {
	*shared
	sink   *liveSink
	source *tracking.Source

	wake         chan struct{} // capacity 1
	tidyRequests chan tidyRequest
	// stuckSince is nil unless the copier has found the sink stuck.
	stuckSince atomic.Pointer[time.Time]
	hasEnded   atomic.Bool

	term     *tracking.Term
	slots    map[tracking.Number]*slot // of the term's unfinished copies
	backlogs []*adoptedBacklog
	// checkedID is the sink's id as of the last step. The backlogs that are not for it are being given back.
	checkedID SinkID
	// reservedAt is when it last took a backlog, and acceptedAt when the sink last accepted a record.
	reservedAt, acceptedAt time.Time
	// trialBytes is what it has appended since the sink last accepted a record, or had none to send.
	trialBytes int64
	// awaitsSuccess is true if it has given back a backlog since the sink last accepted a record.
	awaitsSuccess bool
	// reviewedAt is when it last looked at the fates of its copies, and shrunkAt when it last looked for objects to
	// shrink or to move.
	reviewedAt, shrunkAt time.Time
	keyIDs               []uint32
	requests             pacer
	counts               adopterFigures

	mu        sync.Mutex
	published adopterFigures // guarded by mu
}

// adopterFigures is an adopter's state after its latest step.
type adopterFigures struct {
	adoptions, expired, records uint64
	lastExpired                 time.Time
	// unfinished counts the copies in the log and the dead-letter queue.
	unfinished int64
	// waitsFor is Status.AdoptionWaits.
	waitsFor string
	// isBusy is true unless all that the adopter has are letters, which may stay for long.
	isBusy bool
}

func newAdopter(s *shared, sink *liveSink, source *tracking.Source) *adopter {
	return &adopter{
		shared: s, sink: sink, source: source, wake: make(chan struct{}, 1), tidyRequests: make(chan tidyRequest),
		term: source.Begin(time.Time{}), slots: map[tracking.Number]*slot{}, keyIDs: keyIDsOf(s.codec.keys()),
		checkedID: sink.id(), requests: pacer{env: s.env},
	}
}

// noteStuck takes the copier's finding. It is safe for concurrent use.
func (a *adopter) noteStuck(isStuck bool) {
	since := a.stuckSince.Load()
	if isStuck == (since != nil) {
		return
	}
	if isStuck {
		a.stuckSince.Store(new(time.Now()))
	} else {
		a.stuckSince.Store(nil)
	}
	if !isStuck && time.Since(*since) >= longOutage {
		a.directory.listSoon()
	}
	signal(a.wake)
}

// withdrawAll keeps every present copy from being sent. The next step reads again those that are still wanted. It is
// safe for concurrent use.
func (a *adopter) withdrawAll() { a.source.End() }

// run works until stopping is closed.
func (a *adopter) run(ctx context.Context, stopping <-chan struct{}) {
	for !isClosed(stopping) {
		hasMore, err := a.step(ctx, keepUp)
		a.trouble.note(a, err)
		// After a failure, no event ends the pause, or each delivered record would cause another request.
		changed := a.source.Changed()
		wake := a.wake
		pause := shrinkPause
		switch {
		case err != nil:
			changed = nil
			wake = nil
			pause = retryPause
		case hasMore:
			pause = 0
		case a.counts.waitsFor != "":
			pause = retryPause
		case len(a.backlogs) > 0: // No signal says that a parked letter has died.
			pause = min(a.interval, retryPause)
		}
		var result tidyRequest
		a.block(func() {
			select {
			case <-stopping:
			case <-changed:
			case <-wake:
			case <-time.After(pause):
			case result = <-a.tidyRequests:
			}
		})
		clearSignal(changed)
		clearSignal(wake)
		if result != nil {
			result <- a.tidy(ctx)
		}
	}
}

// step makes one round of requests. A failure to clean up does not stop the delivery.
func (a *adopter) step(ctx context.Context, g goal) (hasMore bool, err error) {
	defer a.publish()
	if err := a.collect(ctx); err != nil {
		return false, err
	}
	// A change that begins after this ends the present term, and giveBackMoved sees one that has ended before.
	isChanging := a.sink.isChanging.Load()
	a.dropLost()
	a.giveBackMoved()
	a.noteKeys()
	a.noteProgress()
	var hasFed bool
	var feedErr error
	if g == keepUp && !a.hasEnded.Load() && !isChanging {
		hasFed, feedErr = a.feed(ctx)
	}
	hasReviewed, reviewErr := a.review(ctx, g)
	hasDeleted, deleteErr := a.deleteGarbage(ctx)
	err = cmp.Or(feedErr, reviewErr, deleteErr)
	if deleteErr == nil {
		err = cmp.Or(err, a.releaseDone(ctx))
	}
	return hasFed || hasReviewed || hasDeleted, err
}

// tidy removes all finished records from the adopted objects, and brings their marks up to date.
func (a *adopter) tidy(ctx context.Context) error {
	for {
		hasMore, err := a.step(ctx, tidyUp)
		if err != nil || !hasMore {
			return err
		}
	}
}

// collect takes the engine's notices.
//
// This is where the invariant holds for adopted objects. A record counts as finished only on a notice for its copy, and
// an object becomes garbage only once all its records have. If the disk loses a copy, the engine ends the term instead.
// The objects then stay, and their unfinished records are read again.
func (a *adopter) collect(ctx context.Context) error {
	ended := a.term.Err()
	if ended != nil {
		// A call that is in flight may still finish some copies.
		var err error
		a.block(func() { err = a.source.AwaitCalls(ctx) })
		if err != nil {
			return err
		}
		a.notePasts()
	}
	isEmptied := false
	for _, number := range a.term.TakeFinished() {
		s := a.slots[number]
		if s == nil { // Its backlog was given up meanwhile.
			continue
		}
		delete(a.slots, number)
		s.dropCopy()
		s.isFinished = true
		o := s.object
		o.unfinished--
		o.backlog.records--
		o.backlog.noteProgress()
		if o.unfinished == 0 {
			o.backlog.discard(o.name)
			isEmptied = true
		}
	}
	for _, b := range a.backlogs {
		if isEmptied {
			b.remove(func(o *adoptedObject) bool { return o.isRead() && o.unfinished == 0 })
		}
		if ended != nil {
			b.readAgain()
		}
	}
	if errors.Is(ended, tracking.ErrCopyLost) {
		a.log.Warn("the data directory has lost adopted records; reading them from the bucket again",
			"sink", a.sink.ID.Name, "error", ended)
	}
	if ended != nil {
		clear(a.slots)
		a.term = a.source.Begin(time.Time{})
	}
	return nil
}

// dropLost stops delivering the backlogs that another weir has taken over, usually their owner.
func (a *adopter) dropLost() {
	for _, b := range slices.Clone(a.backlogs) {
		hasLease := b.phase > claiming && b.phase < releasing
		if !hasLease || b.lease.isHeld.Load() {
			continue
		}
		a.log.Info("another weir has taken over an adopted backlog", "backlog", string(b.name))
		for _, o := range b.objects() {
			a.withdraw(o)
		}
		a.leave(b, takenOver)
	}
}

// withdraw takes back the copies of an object.
func (a *adopter) withdraw(o *adoptedObject) {
	var numbers []tracking.Number
	for _, s := range o.slots {
		if s.isInLog {
			numbers = append(numbers, s.number)
			delete(a.slots, s.number)
		}
	}
	a.term.Withdraw(numbers...)
	for _, s := range o.slots {
		s.dropCopy()
	}
}

func (a *adopter) leave(b *adoptedBacklog, why parting) {
	b.lease.abandon()
	a.backlogs = slices.DeleteFunc(a.backlogs, func(other *adoptedBacklog) bool { return other == b })
	a.directory.noteRecords(b.name, b.records)
	a.directory.leave(b.name, why, b.givenBack)
}

// noteKeys gives the refused backlogs another try after a reload of the keys.
func (a *adopter) noteKeys() {
	ids := keyIDsOf(a.codec.keys())
	if !slices.Equal(ids, a.keyIDs) {
		a.keyIDs = ids
		a.directory.refresh()
	}
}

func keyIDsOf(keys [][]byte) (ids []uint32) {
	for _, key := range keys {
		ids = append(ids, segment.KeyID(key))
	}
	return ids
}

// deleteGarbage deletes some objects that are no longer needed, and reports whether there were any.
func (a *adopter) deleteGarbage(ctx context.Context) (bool, error) {
	i := slices.IndexFunc(a.backlogs, func(b *adoptedBacklog) bool { return len(b.garbage) > 0 })
	if i < 0 {
		return false, nil
	}
	b := a.backlogs[i]
	err := a.requests.each(min(len(b.garbage), deletesPerStep), func(i int) error {
		err := a.client.delete(ctx, b.garbage[i])
		if err == nil {
			b.garbage[i] = ""
		}
		return err
	})
	b.garbage = slices.DeleteFunc(b.garbage, func(path string) bool { return path == "" })
	return true, err
}

// releaseDone gives up each backlog in which nothing is left to do.
func (a *adopter) releaseDone(ctx context.Context) error {
	for _, b := range slices.Clone(a.backlogs) {
		if !b.isDone() {
			continue
		}
		if b.phase == reading && b.refused.count > 0 {
			b.parting = unreadable
		}
		b.phase = releasing
		if err := b.lease.release(ctx); err != nil {
			return err
		}
		if b.hasMore {
			a.directory.expectMore()
		}
		a.directory.noteRefused(b.name, b.refused)
		a.leave(b, b.parting)
		if b.parting == emptied {
			a.directory.listSoon()
		}
	}
	return nil
}

// finish removes the finished records from the bucket, and gives up the leases. run must have returned.
func (a *adopter) finish(ctx context.Context) {
	cleanup := new(patience)
	err := a.persist(ctx, cleanup, a.tidy)
	for _, b := range a.backlogs {
		if b.phase != claiming { // Otherwise the lease may be a rival's.
			err = cmp.Or(err, a.persist(ctx, cleanup, b.lease.release))
		}
	}
	for _, b := range a.backlogs {
		b.lease.abandon()
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		a.unlimited.Warn("cannot hand back an adopted backlog; the next weir adopts it later, and may repeat some records",
			"sink", a.sink.ID.Name, "error", oneLine(err))
	}
}

func (a *adopter) publish() {
	f := a.counts
	f.unfinished = int64(len(a.slots))
	for _, b := range a.backlogs {
		f.isBusy = f.isBusy || b.phase != reading || len(b.unread) > 0 || len(b.taken) == 0 || len(b.garbage) > 0
		if b.phase > listing {
			a.directory.noteRecords(b.name, b.records)
		}
	}
	open, _ := a.term.Counts()
	f.isBusy = f.isBusy || open > 0
	a.mu.Lock()
	defer a.mu.Unlock()
	a.published = f
}

// figures is safe for concurrent use.
func (a *adopter) figures() adopterFigures {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.published
}

// describe adds the adopter's figures to st, and returns the number of its unfinished copies. It is safe for concurrent
// use.
func (a *adopter) describe(st *Status) (unfinished int64) {
	f := a.figures()
	st.Adoptions += f.adoptions
	st.AdoptedRecords += f.records
	st.ExpiredAdoptions += f.expired
	st.AdoptionWaits = cmp.Or(st.AdoptionWaits, f.waitsFor)
	isLatest := st.LastExpiredAdoption == nil || st.LastExpiredAdoption.Before(f.lastExpired)
	if f.expired > 0 && isLatest {
		st.LastExpiredAdoption = &f.lastExpired
	}
	lettersAreGone := f.unfinished > 0 && !a.sink.Delivery.Undelivered().HasLetters()
	st.Busy = st.Busy || f.isBusy || lettersAreGone
	return f.unfinished
}

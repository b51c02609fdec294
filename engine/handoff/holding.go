package handoff

import (
	"math/bits"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/tracking"
)

// This file decides when an adopter takes a backlog, how far it reads, and when it gives the backlog back.
//
// An adopter cannot tell an outage from records that fail, nor from a fault of its own, such as a wrong token. Only
// other records or another weir can show the difference. So an adopter without progress slowly reads on, tries other
// backlogs, and lets other weirs try its own.

const (
	// maxLiveBacklogs limits the adopted backlogs that have more than dead letters.
	maxLiveBacklogs = 4
	// trialPause lies between two adoptions while the sink accepts nothing. Another weir may be better off.
	trialPause = 5 * time.Second
	// A backlog is given back after giveBackAfter without progress, or after makeWayAfter if it keeps the adopter from
	// taking another. Both double with each further try of that backlog, up to mostDoublings times.
	giveBackAfter = 40 * time.Second
	makeWayAfter  = 10 * time.Second
	mostDoublings = 7
	// While the sink accepts nothing, the window grows by its own size after widenAfter, and whenever that time has
	// doubled.
	widenAfter = 10 * time.Second
	// refillShare is the part of the window that must be free before the adopter appends again.
	refillShare = 8
	// trialShare is the part of the log that copies may take while this weir's own records are stuck before them.
	trialShare = 16
)

// hasOwnRecords reports whether records wait for the sink that are not the adopter's copies.
func (a *adopter) hasOwnRecords() bool {
	left := a.sink.Delivery.Undelivered()
	return left.ToSend()+left.Letters(deadletter.Dead) > int64(len(a.slots)) && left.ToSend() > 0
}

// noteProgress ends the trial once the sink accepts a record, or the log is empty.
func (a *adopter) noteProgress() {
	accepted := a.sink.Delivery.LastAccepted()
	if accepted.After(a.acceptedAt) {
		a.acceptedAt = accepted
		a.trialBytes = 0
		if a.awaitsSuccess {
			a.awaitsSuccess = false
			a.directory.noteAccepted(a.sink.id(), accepted)
		}
	}
	if a.trialBytes > 0 && len(a.slots) == 0 && a.sink.Delivery.Undelivered().ToSend() == 0 {
		a.trialBytes = 0
	}
}

// hasRoom keeps adopted records from taking the space that this weir's own need. A fleet's dead letters travel from
// weir to weir until somebody drops them, so they could fill any dead-letter queue. And a withdrawn copy stays in the
// log for as long as an earlier record does.
func (a *adopter) hasRoom() bool {
	queueHasRoom := a.sink.Delivery.Letters.Stats().Room(deadletter.Spilled) > 0
	logHasRoom := a.engine.UsedBytes() <= a.engine.MaxBytes()/4*3 && !a.engine.LowSpace()
	trialIsOver := a.trialBytes > a.engine.MaxBytes()/trialShare && a.stuckSince.Load() != nil && a.hasOwnRecords()
	return queueHasRoom && logHasRoom && !trialIsOver
}

// windowRoom returns how much the adopter may append of a backlog, or false if that is too little to be worth it. The
// drain parks failing records only once a later one is accepted, so a window that is full of them must grow.
func (a *adopter) windowRoom(b *adoptedBacklog) (tracking.Size, bool) {
	window := a.source.Window()
	room := a.term.Room()
	silence := min(time.Since(b.progressAt), time.Since(a.acceptedAt))
	widenings := bits.Len64(uint64(silence / widenAfter))
	room.Copies += widenings * window.Copies
	room.Bytes += int64(widenings) * window.Bytes
	return room, room.Copies > window.Copies/refillShare && room.Bytes > window.Bytes/refillShare
}

func (a *adopter) isFull() bool {
	live := 0
	for _, b := range a.backlogs {
		if !b.hasOnlyDead() {
			live++
		}
	}
	return live >= maxLiveBacklogs
}

// waitsForSink reports whether the sink's state is a reason to leave the free backlogs to others for now.
func (a *adopter) waitsForSink() bool {
	if a.sink.Delivery.Stats().Paused {
		return true
	}
	if since := a.stuckSince.Load(); since != nil && a.hasOwnRecords() {
		return min(time.Since(*since), time.Since(a.reservedAt)) < giveBackAfter
	}
	open, _ := a.term.Counts()
	isUnproven := open > 0 && time.Since(a.acceptedAt) > longOutage
	return isUnproven && time.Since(a.reservedAt) < trialPause
}

// reserve picks the next backlog, if the sink could deliver it.
func (a *adopter) reserve() bool {
	switch {
	case !a.directory.hasOffer(a.sink.id()):
		return false
	case a.waitsForSink():
		a.counts.waitsFor = AdoptionWaitsForSink
		return false
	case !a.hasRoom():
		a.counts.waitsFor = AdoptionWaitsForRoom
		return false
	case a.isFull():
		return false
	}
	a.publishBusy()
	chosen, found := a.directory.reserve(a.sink.id())
	if found {
		a.reservedAt = time.Now()
		a.backlogs = append(a.backlogs, &adoptedBacklog{
			offer: chosen, lease: a.newLease(chosen.name, a.wake), progressAt: time.Now(),
			passed: map[string]bool{}, doubted: map[objectName]bool{},
		})
	}
	return found
}

// standstill has the facts about an adopted backlog that decide whether it is given back.
type standstill struct {
	// idle is the time since it last made progress, and silence the time since the sink accepted any record.
	idle, silence time.Duration
	givenBack     int
	isReading     bool
	// hasOpenCopies is true if some of its copies wait in the log.
	hasOpenCopies bool
	// isInTheWay is true if another backlog is free, and the adopter cannot take it.
	isInTheWay bool
}

// verdict returns false if the adopter should keep the backlog.
func (s standstill) verdict() (parting, bool) {
	patience := giveBackAfter
	waitsItsTurn := s.hasOpenCopies && s.silence < makeWayAfter
	if s.isInTheWay && !waitsItsTurn {
		patience = makeWayAfter
	}
	patience <<= min(s.givenBack, mostDoublings)
	switch {
	case s.idle < patience:
		return 0, false
	case s.silence >= patience:
		return sinkFailed, true
	case s.isReading, s.isInTheWay && !s.hasOpenCopies:
		return stalled, true
	}
	// The sink works, so it will deliver these records or make dead letters of them. No other weir could do better.
	return 0, false
}

// giveBackStalled begins to give back the backlogs without progress. Dead letters make none with any weir.
func (a *adopter) giveBackStalled() {
	isBlocked := a.isFull() || slices.ContainsFunc(a.backlogs, (*adoptedBacklog).isReading)
	isInTheWay := isBlocked && a.directory.hasOffer(a.sink.id())
	for _, b := range a.backlogs {
		hasRecords := b.phase == listing || b.phase == reading && len(b.unread)+len(b.taken) > 0
		if !hasRecords || b.hasOnlyDead() {
			continue
		}
		facts := standstill{
			idle: time.Since(b.progressAt), silence: time.Since(a.acceptedAt), givenBack: b.givenBack,
			isReading: b.isReading(), isInTheWay: isInTheWay, hasOpenCopies: b.hasOpenCopies(),
		}
		if why, givesBack := facts.verdict(); givesBack {
			a.log.Warn("giving back an adopted backlog that makes no progress, so that another weir can try it",
				"sink", a.sink.ID.Name, "backlog", string(b.name), "records", b.records)
			b.givenBack++
			a.awaitsSuccess = a.awaitsSuccess || why == sinkFailed
			a.giveBack(b, why)
		}
	}
}

// giveBackMoved begins to give back the backlogs that are not for the sink's present destination.
func (a *adopter) giveBackMoved() {
	id := a.sink.id()
	if id == a.checkedID {
		return
	}
	a.checkedID = id
	for _, b := range slices.Clone(a.backlogs) {
		switch {
		case b.phase >= leaving || a.directory.isFor(b.name, id):
		case b.phase == claiming:
			a.leave(b, takenOver) // If a write of the lease has taken effect, it expires.
		default:
			a.giveBack(b, moved)
		}
	}
}

// giveBack withdraws the copies of a backlog. Its lease is released once its objects are up to date.
func (a *adopter) giveBack(b *adoptedBacklog, why parting) {
	b.phase = leaving
	b.parting = why
	for _, o := range b.objects() {
		a.withdraw(o)
		o.body = nil
		o.payloads = nil
	}
}

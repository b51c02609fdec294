package drain

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
)

// session delivers the records of one shard, from its cursor on.
type session struct {
	*loop
	window
	shard     *shardWorker
	batches   chan func()
	lanes     []*lane
	byStream  map[stream]*lane
	jobs      jobs
	lookahead lookahead
	keys      keyHold
	scan      *keyScan // nil until one is needed
	err       error    // the error that stopped the feed
}

// lane is the records of one stream in the shard. It fails, waits and keeps its order apart from the others.
type lane struct {
	pace.Lane
	stream
	classifier  blame.Classifier
	backoff     pace.Backoff
	probe       probe
	trouble     Trouble
	lastFailure sinks.Outcome

	pieces      int          // in the window
	calls       int          // in flight
	lastCall    time.Time    // when the last one started
	horizon     wab.Position // the end of the newest accepted record
	suspectLast bool         // the last call was for suspects
	mistakes    int          // those of parking that the classifier has been told of

	stalled    bool      // it waits for reasons of its own; see bypass.go
	passedAt   time.Time // since when other lanes have gone past it
	deferredAt time.Time // when its records were last deferred
	deferring  int       // pieces on their way to the dead-letter store, out of the way of those lanes
}

func (s *session) laneOf(of stream) *lane {
	if s.byStream[of] == nil {
		letters := s.drain.dead.Stats()
		s.byStream[of] = &lane{
			Lane:       of.in(s.shard.number),
			stream:     of,
			classifier: blame.NewClassifier(of.rule, int(letters.Parked+letters.Requeued)),
		}
		s.lanes = append(s.lanes, s.byStream[of])
	}
	return s.byStream[of]
}

// runSession runs one session.
func (w *shardWorker) runSession(ctx context.Context) error {
	s := &session{loop: newLoop(ctx, w.worker), shard: w, batches: make(chan func()), byStream: map[stream]*lane{}}
	s.keys.blocked = map[order.ID]*lane{}
	feedCtx, stopFeed := context.WithCancel(ctx)
	defer func() {
		stopFeed()
		s.close()
		for _, r := range s.shard.settingAside {
			r.result <- ErrNotInTheWay
		}
		w.settingAside = nil
	}()
	var f *shardFeed
	f, s.at, s.finished = w.origin.open()
	s.read = s.at
	f.turn = w.drain.turns.Join()
	s.wg.Go(func() { s.runFeed(feedCtx, f) })
	s.run()
	return s.err
}

func (s *session) run() {
	for {
		now := time.Now()
		next := s.step(now)
		if s.continueStop(now) || s.feedHasEnded() {
			return
		}
		in := inputs{1: s.shard.asides}
		if s.canAdmit() {
			in[0] = s.batches
		}
		if !s.stopping.Load() {
			in[2] = s.shard.discards
		}
		if event := s.await(in, next); event != nil {
			s.handle(event)
		}
		if s.shard.discarding != nil && !s.stopping.Load() {
			s.stop(0)
		}
	}
}

// feedHasEnded reports whether the session should end because it gets no more records.
func (s *session) feedHasEnded() bool {
	if s.err == nil || !s.quiet() {
		return false
	}
	return len(s.pieces) == 0 || errors.Is(s.err, errPanicked)
}

// step starts every call and job that is ready. It returns when to call it again, or the zero time to
// wait for the next event.
func (s *session) step(now time.Time) (next time.Time) {
	s.confirm() // the end of a batch is a mark before the batch is sent
	s.shard.settingAside = slices.DeleteFunc(s.shard.settingAside, func(r *asideRequest) bool { return s.setAside(r, now) })
	if s.shard.retryNow.Swap(false) {
		for _, l := range s.lanes {
			l.backoff.Hurry(now)
		}
	}
	var attempt time.Time
	if s.maySend() {
		next = earliest(s.retryOverflow(now), s.bypassStalled(now), s.tendBlockedKeys(now), s.scanKeys(now),
			s.sendProbes(now))
		blocked := len(s.keys.blocked)
		attempt = s.sendReady(now)
		if len(s.keys.blocked) > blocked {
			next = now
		}
	}
	next = earliest(next, attempt, s.startJobs(now))
	s.confirm() // records may have expired
	s.publish(attempt)
	return next
}

package drain

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/policy"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// letterOrigin is the origin of requeued and parked letters. Each round appends those that are due to
// a queue, which the worker treats as it would a shard. The letters stay in the store until they are
// delivered, so the queue need not survive a crash.
type letterOrigin struct {
	dead *deadletter.Store
	opts *Options
	news *news

	mu     sync.Mutex
	queue  []deadletter.Ref // queue[0] has the index start
	start  uint64
	queued map[deadletter.Ref]*queuedLetter // until the worker lets go; the value is nil until it is read
	round  round
	judged []judgedLetter // made final within policy.Memory, oldest first
}

// queuedLetter is the state of a letter when it was read.
type queuedLetter struct {
	policy.Parked
	requeued bool
	attempts int
}

// judgedLetter is a letter that the policy made final.
type judgedLetter struct {
	id record.ID
	at time.Time
}

// round is what the last look at the store found.
type round struct {
	at       time.Time
	version  uint64         // of the requeues
	witness  policy.Witness // the latest of any shard
	untested bool           // a letter was parked after that
	strikeAt time.Time      // the earliest time at which a letter that was left can get a strike
	retryAt  time.Time      // the earliest time at which one is due anyway
	notUntil time.Time      // keeps the rounds from using more than a twentieth of a CPU
}

// parkedOf returns what the policy needs of a letter. If the clock was set back since the letter was
// stored, it counts as old.
func parkedOf(l *deadletter.Letter, now time.Time) policy.Parked {
	if l.Died.After(now) {
		return policy.Parked{Failed: time.Unix(0, 0), Strikes: l.Strikes}
	}
	return policy.Parked{Failed: l.Died, Strikes: l.Strikes}
}

func letterAt(index uint64) wab.Position { return wab.Position{Index: index} }

func (o *letterOrigin) open() (feed, wab.Position, ranges) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queue, o.start, o.queued, o.round = nil, 0, map[deadletter.Ref]*queuedLetter{}, round{}
	o.news.lettersChanged()
	return &letterFeed{origin: o}, letterAt(0), nil
}

// refreshLocked starts a round if there is a reason. It returns when to call it again, or the zero
// time. The caller holds mu.
func (o *letterOrigin) refreshLocked(now time.Time) time.Time {
	was, n := o.round, o.news
	if now.Before(was.notUntil) {
		return was.notUntil
	}
	poll, cancel := context.WithCancel(context.Background())
	cancel()
	version, err := o.dead.WaitRequeued(poll, was.version)
	n.mu.Lock()
	witnessed := n.latest != was.witness && !was.strikeAt.IsZero() && !now.Before(was.strikeAt) ||
		n.latest.Start.After(was.witness.Start) && was.untested
	if err != nil && !n.stale && !witnessed && (was.retryAt.IsZero() || now.Before(was.retryAt)) {
		n.mu.Unlock()
		return was.retryAt
	}
	r := round{at: now, version: max(version, was.version), witness: n.latest}
	witnesses := maps.Clone(n.shards)
	n.stale = false
	n.mu.Unlock()

	for _, ref := range o.dead.Waiting(func(ref deadletter.Ref, l *deadletter.Letter) bool {
		if _, queued := o.queued[ref]; queued {
			return false
		}
		p := parkedOf(l, now)
		outageEnded := l.Strikes == 0 && was.witness.Start.Before(p.Failed) && !r.witness.Start.Before(p.Failed)
		if l.Requeued || was.at.IsZero() || !now.Before(p.RetryAt(was.at)) || outageEnded ||
			p.Testable(witnesses[l.Shard], now) {
			return true
		}
		r.untested = r.untested || l.Strikes == 0 && r.witness.Start.Before(p.Failed)
		r.strikeAt, r.retryAt = earliest(r.strikeAt, p.StrikeAt()), earliest(r.retryAt, p.RetryAt(now))
		return false
	}) {
		o.queue, o.queued[ref] = append(o.queue, ref), nil
	}
	r.notUntil = now.Add(20 * time.Since(now))
	o.round = r
	n.mu.Lock()
	n.waiting = n.stale || len(o.queued) > 0 || !r.retryAt.IsZero()
	n.mu.Unlock()
	return r.retryAt
}

func (o *letterOrigin) confirm(at wab.Position, _ []wab.Position, _ ranges) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queue, o.start = o.queue[at.Index-o.start:], at.Index
}

func (o *letterOrigin) storeCursor() error { return nil }

func (o *letterOrigin) layout() layout {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.refreshLocked(time.Now())
	return layout{{From: letterAt(o.start), To: letterAt(o.start + uint64(len(o.queue)))}}
}

func (o *letterOrigin) read(r wab.Range, limit policy.Size) (items, error) {
	b, err := o.load(r.From.Index, min(int(r.To.Index-r.From.Index), limit.Records), limit.Bytes)
	return b.items, err
}

// load reads up to n letters of the queue, beginning at index from.
func (o *letterOrigin) load(from uint64, n, maxBytes int) (b batch, err error) {
	o.mu.Lock()
	from = max(from, o.start)
	refs := o.queue[from-o.start:]
	refs = refs[:min(n, len(refs))]
	o.mu.Unlock()
	letters, err := o.dead.ReadWaiting(refs, maxBytes)
	b.end = letterAt(from + uint64(len(letters)))
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, l := range letters {
		if _, queued := o.queued[refs[i]]; l == nil || !queued {
			continue
		}
		o.queued[refs[i]] = &queuedLetter{parkedOf(l, time.Now()), l.Requeued, l.Attempts}
		at := from + uint64(i)
		b.shard, b.parked = l.Shard, b.parked || l.Parked
		b.records, b.spans = append(b.records, l.Record), append(b.spans, wab.Range{From: letterAt(at), To: letterAt(at + 1)})
	}
	for i := range b.spans { // as in the log, a record's span covers the gap after it
		if b.spans[i].To = b.end; i+1 < len(b.spans) {
			b.spans[i].To = b.spans[i+1].From
		}
	}
	return b, err
}

func (o *letterOrigin) park(l deadletter.Letter, out policy.Outcome, a policy.Action, w policy.Witness,
) (deadletter.Letter, bool) {
	o.news.mu.Lock()
	doubted := o.news.doubted
	o.news.mu.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	was := o.queued[deadletter.RefOf(l.ID)]
	if was == nil {
		return l, false
	}
	next, final := policy.Judge(was.Parked, out, a, w, doubted)
	if was.requeued { // it starts afresh, as a record from the log would
		next, final = policy.Parked{Failed: out.End}, false
	} else if final {
		o.judged = append(o.judged, judgedLetter{l.ID, out.End})
	}
	l.Parked, l.Strikes, l.Died, l.Attempts = !final, next.Strikes, next.Failed, l.Attempts+was.attempts
	return l, final || was.requeued || next != was.Parked
}

// undoJudgments requeues the letters that became final shortly before the endpoint accepted a record
// that it had rejected: they may be as good.
func (o *letterOrigin) undoJudgments(ctx context.Context, now time.Time) {
	o.news.mu.Lock()
	doubted := o.news.doubted
	o.news.mu.Unlock()
	var ids []record.ID
	o.mu.Lock()
	o.judged = slices.DeleteFunc(o.judged, func(j judgedLetter) bool {
		_, storing := o.queued[deadletter.RefOf(j.id)]
		if !storing && doubted.Sub(j.at).Abs() < policy.Memory {
			ids = append(ids, j.id)
			return true
		}
		return now.Sub(j.at) >= policy.Memory
	})
	o.mu.Unlock()
	if len(ids) > 0 {
		// ErrNotFound means that a letter was dropped. If the store fails, the letters stay as they are,
		// and its next change reports that.
		_, _ = o.dead.Requeue(ctx, ids...)
	}
}

func (o *letterOrigin) store(ctx context.Context, letters []deadletter.Letter, records []record.Record) error {
	if len(letters) > 0 {
		if err := o.dead.Refused(ctx, letters...); err != nil {
			return err
		}
	}
	o.release(records)
	return nil
}

func (o *letterOrigin) settle(ctx context.Context, records []record.Record) error {
	ids := make([]record.ID, len(records))
	for i := range records {
		ids[i] = records[i].ID
	}
	if err := o.dead.Delivered(ctx, ids...); err != nil {
		return err
	}
	o.release(records)
	return nil
}

func (o *letterOrigin) release(records []record.Record) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range records {
		delete(o.queued, deadletter.RefOf(records[i].ID))
	}
	o.news.lettersChanged()
}

// letterFeed reads the queue in order, and starts a round when it has caught up.
type letterFeed struct {
	origin *letterOrigin
	at     uint64
	failed error // from the last batch; returned by the next call
}

func (f *letterFeed) close() error { return nil }

func (f *letterFeed) next(ctx context.Context) (batch, error) {
	o := f.origin
	if err := f.failed; err != nil {
		f.failed = nil
		return batch{}, err
	}
	for {
		o.undoJudgments(ctx, time.Now())
		o.mu.Lock()
		again := o.refreshLocked(time.Now())
		version, refs := o.round.version, o.queue[f.at-o.start:]
		o.mu.Unlock()
		if len(refs) > 0 {
			return f.cut(refs), nil
		}
		if err := o.wait(ctx, version, again); err != nil {
			return batch{}, err
		}
	}
}

// cut returns the next batch, which begins with refs[0]. It lets go of the letters that it cannot
// read. They stay in the store, and a later round finds them again.
func (f *letterFeed) cut(refs []deadletter.Ref) batch {
	o := f.origin
	b, err := o.load(f.at, o.opts.BatchRecords, o.opts.BatchBytes)
	read := map[deadletter.Ref]bool{}
	for i := range b.records {
		read[deadletter.RefOf(b.records[i].ID)] = true
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, ref := range refs[:b.end.Index-f.at] {
		if !read[ref] && o.queued[ref] == nil {
			delete(o.queued, ref)
			o.round.retryAt = earliest(o.round.retryAt, time.Now().Add(o.opts.HoldInterval))
		}
	}
	f.at, f.failed = b.end.Index, err
	return b
}

// wait returns after a requeue, news or the time again, unless that is zero.
func (o *letterOrigin) wait(ctx context.Context, version uint64, again time.Time) error {
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	if !again.IsZero() {
		defer time.AfterFunc(time.Until(again), cancel).Stop()
	}
	listening := make(chan struct{})
	go func() {
		defer close(listening)
		select {
		case <-o.news.changed:
			cancel()
		case <-wait.Done():
		}
	}()
	_, err := o.dead.WaitRequeued(wait, version)
	if err == nil { // the next round may not be allowed yet
		o.mu.Lock()
		pause := time.Until(o.round.notUntil)
		o.mu.Unlock()
		sleep(ctx, pause)
	}
	cancel()
	<-listening
	if errors.Is(err, deadletter.ErrClosed) {
		return wab.ErrClosed
	}
	return ctx.Err()
}

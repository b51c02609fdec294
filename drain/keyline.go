package drain

import (
	"path"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/schedule"
	"github.com/weir-agent/weir/drain/internal/turn"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segfile"
)

// The letters of one key form a line, in the order of the log. Only the first is in the lane's schedule. A letter
// leaves its line once the store has its end, so that a crash never resends it after a later one:
//
//	the first letter is    with order.UntilFinal    with order.Unlimited
//	delivered or dropped   leaves                   leaves
//	final                  leaves                   stays, until an operator requeues or drops it
//
// Like the rest of parking, the lines are rebuilt from the store at each start.

// linedLetter is a letter in a line.
type linedLetter struct {
	waitingLetter
	id      record.ID
	state   lineState
	failure *keyFailure // nil if it has never failed
}

// lineState says whether the first letter of a line may be scheduled.
type lineState uint8

const (
	lineReady lineState = iota
	// lineInLog is for a letter that a crash has left in the log too. Earlier records of its key may be only there.
	// The shard moves them all to the store again.
	lineInLog
	lineFinal
	// lineUnreadable lasts until a scan finds the letter.
	lineUnreadable
)

// keyFailure is what the status says about a letter that holds back its key.
type keyFailure struct {
	key    string
	reason string
	status int
}

// lineCheckInterval is how often the retrier looks for letters that were dropped, or are no longer in the log.
const lineCheckInterval = time.Second

// placeOf returns the position that a letter had in its shard.
func placeOf(l *deadletter.Letter) order.Position {
	name, _ := segfile.ParseName(path.Base(l.Segment)) // the log made it
	return order.Position{Segment: name.Number, Index: l.Index}
}

// joinsLine reports whether a letter holds back later records with its key.
func joinsLine(l *deadletter.Letter, rule order.Rule) bool {
	return l.Parked || l.Requeued || rule.Patience == order.Unlimited
}

func (k *orderKey) lined(l *deadletter.Letter, rule order.Rule, now time.Time) linedLetter {
	lined := linedLetter{waitingLetter: waitingOf(l, rule, now), id: l.ID}
	if !l.Parked && !l.Requeued {
		lined.state = lineFinal
	}
	if l.Attempts > 0 || lined.state == lineFinal {
		lined.failure = k.failureOf(l)
	}
	return lined
}

func (k *orderKey) failureOf(l *deadletter.Letter) *keyFailure {
	return &keyFailure{key: sinks.CleanReason(k.text(&l.Record, l.Shard)), reason: l.Reason, status: l.Status}
}

// joinLocked adds a letter that a shard has stored to its line. It reports whether the letter may be scheduled.
func (l *parkedLane) joinLocked(key order.ID, at order.Position, letter linedLetter) bool {
	l.lines.Add(key, at, letter)
	known := l.lines.Find(key, at)
	if known.state == lineInLog {
		known.state = lineReady
	}
	return known.state == lineReady && l.lines.Of(key)[0].At == at
}

// keysInStore returns those of the keys that have a line.
func (p *parking) keysInStore(id pace.Lane, keys []order.ID) (inStore map[order.ID]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lines := &p.laneLocked(id).lines
	if lines.Len() == 0 {
		return nil
	}
	inStore = map[order.ID]bool{}
	for _, key := range keys {
		if len(lines.Of(key)) > 0 {
			inStore[key] = true
		}
	}
	return inStore
}

// firstInStore returns the position of the first letter of a key, if it has a line.
func (p *parking) firstInStore(id pace.Lane, key order.ID) (wab.Position, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	line := p.laneLocked(id).lines.Of(key)
	if len(line) == 0 {
		return wab.Position{}, false
	}
	return wab.Position(line[0].At), true
}

// scannedKeyed is a letter with a key that a scan has found.
type scannedKeyed struct {
	linedLetter
	at     order.Position
	key    order.ID
	shard  int
	stream stream
}

// addScannedKeyed puts letters from the store into their lines.
func (r *retrier) addScannedKeyed(found []scannedKeyed) {
	slices.SortFunc(found, func(a, b scannedKeyed) int { return a.at.Compare(b.at) })
	inLog := r.drain.unfinishedInLog()
	for _, letter := range found {
		l := r.parking.laneLocked(letter.stream.in(letter.shard))
		l.stream = letter.stream
		known := l.lines.Find(letter.key, letter.at)
		// The shard may have added a letter and not yet confirmed it, so only the log's word on others counts.
		wasReady := known != nil && known.state == lineReady
		if letter.state == lineReady && !wasReady && inLog(letter.shard, letter.at) {
			letter.state = lineInLog
		}
		if known == nil {
			l.lines.Add(letter.key, letter.at, letter.linedLetter)
		} else {
			*known = letter.linedLetter
		}
		if letter.reason != schedule.Requeued {
			continue
		}
		l.reopenForRequeue()
		if scheduled, isKnown := r.parking.letters[letter.ref]; isKnown {
			l.queue.Requeue(scheduled.entry)
		}
	}
	r.linesCheckAt = time.Time{}
}

// unfinishedInLog returns a function that reports whether a shard has yet to finish a record. It does no I/O.
func (d *Drain) unfinishedInLog() func(shard int, at order.Position) bool {
	finished := map[int]tally.Ranges{}
	for _, w := range d.shards {
		ahead := w.origin.shard.Finished() // first, because the cursor may pass these ranges
		at, _ := w.origin.shard.Cursor()
		end := w.origin.shard.Stats().Committed
		beyond := wab.Range{From: end, To: wab.Position{Segment: ^uint64(0)}}
		finished[w.number] = tally.Union(ahead, []wab.Range{{To: at}, beyond})
	}
	return func(shard int, at order.Position) bool {
		ranges, isShard := finished[shard]
		return isShard && !ranges.Has(wab.Position(at))
	}
}

// checkLines lets the lines move that wait for something that the retrier is not told of. It returns when to call
// it again, or the zero time.
func (r *retrier) checkLines(now time.Time) time.Time {
	keys := 0
	for _, l := range r.parking.lanes {
		keys += l.lines.Len()
	}
	if keys == 0 {
		return time.Time{}
	}
	if r.linesCheckAt.After(now) {
		return r.linesCheckAt
	}
	r.linesCheckAt = now.Add(lineCheckInterval)
	inLog := r.drain.unfinishedInLog()
	for _, l := range r.parking.lanes {
		for key, line := range turn.Sorted(r.drain.turns, l.lines.All(), l.lines.Compare) {
			if head := &line[0]; head.Value.state == lineInLog && !inLog(l.Shard, head.At) {
				head.Value.state = lineReady
			}
			r.advance(l, key)
		}
	}
	return r.linesCheckAt
}

// advance removes the dropped letters from the start of a line, and schedules its first letter.
func (r *retrier) advance(l *parkedLane, key order.ID) {
	for line := l.lines.Of(key); len(line) > 0; line = l.lines.Of(key) {
		head := line[0]
		scheduled, isScheduled := r.parking.letters[head.Value.ref]
		switch {
		case isScheduled && !scheduled.Waiting(): // it is in a call, or its end is being written
			return
		case !r.drain.dead.Has(head.Value.id):
			r.unschedule(head.Value.ref)
			l.lines.Remove(key, head.At)
		case !isScheduled && head.Value.state == lineReady:
			l.queue.Add(r.parking.newEntryLocked(l, head.Value.waitingLetter, key, head.At))
			return
		default:
			return
		}
	}
	r.drain.wakeShards()
}

func (r *retrier) unschedule(ref deadletter.Ref) {
	if scheduled, known := r.parking.letters[ref]; known {
		scheduled.lane.queue.Remove(scheduled.entry)
		delete(r.parking.letters, ref)
	}
}

// leave takes a letter out of the schedule, because it is delivered, final or unreadable. In the last two cases,
// state says which.
func (r *retrier) leave(ref deadletter.Ref, state lineState) {
	was := r.parking.letters[ref]
	r.unschedule(ref)
	if was.key == 0 {
		return
	}
	l := was.lane
	stays := state == lineUnreadable || state == lineFinal && l.rule.Patience == order.Unlimited
	if letter := l.lines.Find(was.key, was.at); stays && letter != nil {
		letter.state = state
	} else {
		l.lines.Remove(was.key, was.at)
	}
	r.advance(l, was.key)
}

// noteFailure remembers why a letter holds back its key.
func (r *retrier) noteFailure(letter *deadletter.Letter) {
	scheduled := r.parking.letters[deadletter.RefOf(letter.ID)]
	if scheduled.key == 0 {
		return
	}
	if lined := scheduled.lane.lines.Find(scheduled.key, scheduled.at); lined != nil {
		lined.failure = r.drain.to.keys.failureOf(letter)
	}
}

// longestPause returns how long a letter that holds back its key may wait for its next attempt, or 0 for other
// letters. With many such letters it grows, so that together they are retried once in each BackoffMin.
func (r *retrier) longestPause(l *parkedLane, e *entry) time.Duration {
	if r.parking.letters[e.Key].key == 0 {
		return 0
	}
	return max(r.opts.HoldInterval, time.Duration(l.lines.Len())*r.opts.BackoffMin)
}

// dueInTurn returns up to n entries that are due. It takes those out of the schedule that are not the first of their
// line, as after a requeue of an earlier letter.
func (r *retrier) dueInTurn(l *parkedLane, n int, now time.Time) []*entry {
	for {
		due := l.queue.Peek(n, now)
		inTurn := true
		for _, e := range due {
			scheduled := r.parking.letters[e.Key]
			if scheduled.key != 0 && l.lines.Of(scheduled.key)[0].At != scheduled.at {
				r.unschedule(e.Key)
				inTurn = false
			}
		}
		if inTurn {
			return due
		}
	}
}

// follower is a letter that could be sent after the first of its line.
type follower struct {
	order.Entry[linedLetter]
	key order.ID
}

// followers returns up to n letters that directly follow the entries in their lines. Each line gets an equal share.
// A letter that has failed is left alone, since it will probably fail again.
func (r *retrier) followers(l *parkedLane, entries []*entry, n int) (all []follower) {
	for _, e := range entries {
		key := r.parking.letters[e.Key].key
		if key == 0 || e.Reason == schedule.Suspect {
			continue
		}
		rest := l.lines.Of(key)[1:]
		for _, next := range rest[:min(len(rest), n/len(entries))] {
			_, isScheduled := r.parking.letters[next.Value.ref]
			if isScheduled || next.Value.state != lineReady {
				break
			}
			all = append(all, follower{next, key})
		}
	}
	return all
}

// extend adds followers to a call whose sink delivers no record after one that fails.
func (r *retrier) extend(c *retry, room pace.Size) {
	if !c.lane.rule.Keyed() || c.lane.rule.Call != order.Prefix {
		return
	}
	var cut order.ID // the key whose line has been cut short
	for _, next := range r.followers(c.lane, c.entries, room.Records) {
		letter := c.lane.cache[next.Value.ref]
		if next.key == cut || letter == nil || len(letter.Payload) > room.Bytes || !r.drain.dead.Has(letter.ID) {
			cut = next.key
			continue
		}
		room.Bytes -= len(letter.Payload)
		e := r.parking.newEntryLocked(c.lane, next.Value.waitingLetter, next.key, next.At)
		c.lane.queue.AddTaken(e)
		c.entries = append(c.entries, e)
		c.letters = append(c.letters, letter)
	}
}

package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

// An undelivered record can outlast its segment in a dead-letter queue: as a failure, behind one, or spilled by a busy
// key. A replay reads such a record from the queue, and every other record from its segment.

// queue is the dead-letter queue of a sink.
type queue struct {
	*account.Stored
	sink string
}

// openQueues must follow the listing of the segments, because records move from those to the queues.
func (p *Plan) openQueues() {
	sinks, err := datadir.Queues(p.opts.Data)
	if err != nil {
		p.Missing = append(p.Missing, fmt.Sprintf("the dead-letter queues were not replayed: %v", err))
	}
	for _, sink := range sinks {
		if !p.wantsQueue(sink) {
			continue
		}
		stored, err := inventory.OpenQueue(p.opts.Path, sink, p.opts.Codec)
		if err == nil {
			p.queues = append(p.queues, queue{stored, sink})
		} else if !errors.Is(err, fs.ErrNotExist) {
			p.Missing = append(p.Missing, fmt.Sprintf("%s was not replayed: %v", datadir.DeadLetterDir(sink), err))
		}
	}
}

func (p *Plan) wantsQueue(sink string) bool {
	return slices.ContainsFunc(p.Numbers.Used(), func(r config.Route) bool { return p.opts.Letters(sink, r) })
}

// Close releases the files of the plan.
func (p *Plan) Close() {
	for _, q := range p.queues {
		q.Close()
	}
	p.queues = nil
}

// Letters returns how many records the plan takes from dead-letter queues.
func (p *Plan) Letters() (n uint64) {
	for _, s := range p.all {
		n += s.letters.Count()
	}
	return n
}

// selectLetters adds the letters in the range to their shards.
func (p *Plan) selectLetters(ctx context.Context) {
	var places account.Places
	for _, q := range p.queues {
		for letter, err := range q.All() {
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				p.Missing = append(p.Missing, fmt.Sprintf("a part of %s cannot be read: %v", datadir.DeadLetterDir(q.sink), err))
				continue
			}
			p.lettersRead[q.sink]++
			number, pos, _ := places.Of(&letter.Coordinate) // a log made it
			if p.wantsLetter(q.sink, &letter) {
				p.addLetter(p.shardNumbered(number), &letter, pos)
			}
		}
	}
	for _, s := range p.all {
		s.letters = tally.Union(s.letters)
		s.queued = tally.Union(s.queued)
		s.unstaged = s.letters
	}
}

func (p *Plan) wantsLetter(sink string, l *deadletter.Letter) bool {
	at := l.Appended.UnixNano()
	isElsewhere := p.routings[l.Source].current == config.Elsewhere
	return p.window.overlaps(at, at) && !isElsewhere && p.opts.Letters(sink, p.Numbers[l.Source])
}

func (p *Plan) addLetter(s *shard, l *deadletter.Letter, pos wab.Position) {
	// The daemon would deliver a letter whatever became of its route. Another destination goes by its own routes.
	isRouted := p.opts.Sink != "" || s.judge(l.Source, pos) != unrouted
	if s.wanted.Has(pos) && !isRouted {
		p.skippedUndelivered++
	}
	switch {
	case !s.wanted.Has(pos):
	case !s.selected.Has(pos) && isRouted:
		s.letters = append(s.letters, tally.Run(pos, 1))
	case !s.selected.Has(pos):
		p.Unrouted[sourceName(p.Numbers[l.Source])]++
	case s.fileAt(pos).Address() != l.Segment:
		p.Missing = append(p.Missing, describeMerged(l))
	case isRouted:
		s.queued = append(s.queued, tally.Run(pos, 1))
	}
}

func describeMerged(l *deadletter.Letter) string {
	return fmt.Sprintf("%s was not replayed, because a record from another data directory has its position: start weir "+
		"on a copy of the directory", l.ID)
}

// shardNumbered adds a shard without segments if the directory lacks it.
func (p *Plan) shardNumbered(number int) *shard {
	if i := slices.IndexFunc(p.all, func(s *shard) bool { return s.number == number }); i >= 0 {
		return p.all[i]
	}
	return p.newShard(number)
}

// placedLetter is a selected letter, and where its record was.
type placedLetter struct {
	deadletter.Letter
	shard *shard
	pos   wab.Position
}

func (a *placedLetter) compare(b *placedLetter) int {
	return cmp.Or(cmp.Compare(a.shard.number, b.shard.number), cmp.Compare(a.pos.Segment, b.pos.Segment),
		cmp.Compare(a.pos.Index, b.pos.Index))
}

// stagedLetters iterates over the letters of the present stage in the order of the log. A record that several queues
// have comes once. A letter that can no longer be read stays in the remainder.
func (p *Plan) stagedLetters() iter.Seq[*placedLetter] {
	return func(yield func(*placedLetter) bool) {
		if !slices.ContainsFunc(p.all, func(s *shard) bool { return len(s.staged) > 0 }) {
			return
		}
		var heads []*placedLetter // of each queue; nil at its end
		var nexts []func() (*placedLetter, bool)
		for _, q := range p.queues {
			next, stop := iter.Pull(p.stagedLettersOf(q))
			defer stop()
			head, _ := next()
			heads = append(heads, head)
			nexts = append(nexts, next)
		}
		var last *placedLetter
		for i := indexOfOldest(heads); i >= 0; i = indexOfOldest(heads) {
			letter := heads[i]
			heads[i], _ = nexts[i]()
			hasNewPlace := last == nil || last.compare(letter) != 0
			if hasNewPlace && !yield(letter) {
				return
			}
			if !hasNewPlace && letter.ID != last.ID {
				p.letterProblems = append(p.letterProblems, describeMerged(&letter.Letter))
			}
			last = letter
		}
	}
}

func indexOfOldest(heads []*placedLetter) int {
	oldest := -1
	for i, head := range heads {
		if head != nil && (oldest < 0 || head.compare(heads[oldest]) < 0) {
			oldest = i
		}
	}
	return oldest
}

func (p *Plan) stagedLettersOf(q queue) iter.Seq[*placedLetter] {
	return func(yield func(*placedLetter) bool) {
		var places account.Places
		for letter, err := range q.InLogOrder() {
			if err != nil || !p.wantsLetter(q.sink, &letter) { // the plan or the remainder reports the error
				continue
			}
			number, pos, _ := places.Of(&letter.Coordinate)
			s := p.shardNumbered(number)
			if s.staged.Has(pos) && !yield(&placedLetter{letter, s, pos}) {
				return
			}
		}
	}
}

// letterBatches is like stagedLetters, in batches of one shard.
func (p *Plan) letterBatches(maxRecords, maxBytes int) iter.Seq[[]*placedLetter] {
	return func(yield func([]*placedLetter) bool) {
		var batch []*placedLetter
		bytes := 0
		for letter := range p.stagedLetters() {
			isFull := len(batch) == maxRecords || bytes >= maxBytes
			if isFull || len(batch) > 0 && batch[0].shard != letter.shard {
				if !yield(batch) {
					return
				}
				batch = nil
				bytes = 0
			}
			batch = append(batch, letter)
			bytes += len(letter.Payload)
		}
		if len(batch) > 0 {
			yield(batch)
		}
	}
}

// notePassed notes that the run has dealt with a batch of letters, whatever the outcome.
func notePassed(batch []*placedLetter) {
	for _, letter := range batch {
		letter.shard.passedLetters.Add(tally.Run(letter.pos, 1))
	}
}

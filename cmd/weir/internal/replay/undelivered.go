package replay

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/engine/dropped"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/tally"
)

// Undelivered counts the records in the range that Options.OnlyDelivered leaves out. Waiting and GivenUp include
// records that are routed to other sinks.
type Undelivered struct {
	Waiting, DeadLetters, GivenUp uint64
	// Dead counts those of DeadLetters that the daemon does not retry.
	Dead uint64
}

// undeliveredRanges has their positions in one shard. A record is in none of them if its fate is in doubt.
type undeliveredRanges struct {
	waiting, spilled, deadLetters, givenUp tally.Ranges
	dead                                   tally.Ranges // a part of deadLetters
}

// remove returns the selected records that are not in r, and counts the others.
func (u *Undelivered) remove(selected tally.Ranges, r undeliveredRanges) tally.Ranges {
	take := func(holes tally.Ranges) uint64 {
		before := selected.Count()
		selected = selected.Without(holes)
		return before - selected.Count()
	}
	u.Dead += intersect(selected, r.dead).Count()
	u.DeadLetters += take(r.deadLetters)
	u.Waiting += take(r.spilled)
	u.GivenUp += take(r.givenUp)
	u.Waiting += take(r.waiting)
	return selected
}

// addWithoutSegment counts the wanted letters that remove never sees, because their segments are gone.
func (u *Undelivered) addWithoutSegment(r undeliveredRanges, wanted tally.Ranges, present []*segmentFile) {
	var segments tally.Ranges
	for _, f := range present {
		segments = append(segments, segmentRange(f.Number, f.Number+1))
	}
	gone := wanted.Without(tally.Union(segments))
	u.Waiting += intersect(r.spilled, gone).Count()
	u.Dead += intersect(r.dead, gone).Count()
	u.DeadLetters += intersect(r.deadLetters, gone).Count()
}

// readCursors returns the cursors of o.Sink by shard. There are none for a sink that the daemon has not run with.
func readCursors(o Options) (map[int]cursorfile.State, error) {
	if o.Sink == "" {
		return nil, nil
	}
	bySink, err := datadir.Cursors(o.Data)
	if err != nil && o.OnlyDelivered {
		return nil, fmt.Errorf("read the cursors: %w", err)
	}
	cursors, ok := bySink[o.Sink]
	if !ok && o.Sink == config.DefaultName {
		cursors = bySink[config.LogCursor]
	}
	return cursors, nil
}

// readUndelivered returns the ranges by shard. It must follow the listing of the segments, and cursors must precede
// that: a segment can be retained meanwhile, and then only the queue or a later tally has its undelivered records.
func readUndelivered(o Options, w window, cursors map[int]cursorfile.State) (map[int]undeliveredRanges, error) {
	if !o.OnlyDelivered {
		return nil, nil
	}
	letters, err := letterPositions(o, w)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the dead letters: %w", err)
	}
	// A letter is in this list before it leaves the queue, so in this order none is missed.
	drops, err := dropped.Read(o.Path, o.Sink)
	if err != nil {
		return nil, err
	}
	later, err := readCursors(o) // likewise for a letter that expires
	if err != nil {
		return nil, err
	}
	all := map[int]undeliveredRanges{}
	for shard, cursor := range cursors {
		all[shard] = undeliveredRanges{
			waiting: waiting(cursor), spilled: letters.spilled[shard], deadLetters: letters.others[shard],
			dead:    letters.dead[shard],
			givenUp: tally.Union(givenUp(cursor), givenUp(later[shard]), drops[shard]),
		}
	}
	return all, nil
}

func waiting(cursor cursorfile.State) tally.Ranges {
	backlog := everything()
	backlog.From = cursor.Next
	for _, route := range cursor.Routes { // after a change of routes, some sources are ahead of the cursor
		if backlog.From.Before(route.From) {
			backlog.From = route.From
		}
	}
	finished := tally.Union(cursor.Finished)
	for _, receipt := range cursor.Receipts {
		finished = tally.Union(finished, receipt.Ranges)
	}
	return tally.Ranges{backlog}.Without(finished)
}

func givenUp(cursor cursorfile.State) tally.Ranges {
	t, _ := tally.Of(cursor) // without a tally, nothing is known to be given up
	skipped := t.Ranges(tally.Expired, tally.Discarded, tally.OverLimit, tally.Withdrawn)
	forSomeSourcesOnly := tally.Ranges{{To: t.Rerouted}}
	return tally.Union(skipped.Without(forSomeSourcesOnly), t.Ranges(tally.Dropped))
}

// letterRanges has the positions of letters by their shard. dead is a part of others.
type letterRanges struct{ spilled, others, dead map[int]tally.Ranges }

// letterPositions returns the letters of o.Sink in w. The record of an unreadable letter is replayed.
func letterPositions(o Options, w window) (found letterRanges, err error) {
	queue, err := inventory.OpenQueue(o.Path, o.Sink, o.Codec)
	if err != nil {
		return letterRanges{}, err
	}
	defer queue.Close()
	positions := func(matches func(deadletter.Kind) bool) map[int]tally.Ranges {
		byShard, _ := queue.Positions(func(l *deadletter.Letter) bool {
			at := l.Appended.UnixNano()
			return w.overlaps(at, at) && matches(l.Kind())
		})
		return byShard
	}
	if queue.Undelivered().Letters(deadletter.Spilled) > 0 {
		found.spilled = positions(func(kind deadletter.Kind) bool { return kind == deadletter.Spilled })
	}
	if queue.Undelivered().Letters(deadletter.Dead) > 0 {
		found.dead = positions(func(kind deadletter.Kind) bool { return kind == deadletter.Dead })
	}
	found.others = positions(func(kind deadletter.Kind) bool { return kind != deadletter.Spilled })
	return found, nil
}

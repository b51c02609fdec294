package replay

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/weir-agent/weir/cmd/weir/internal/account"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/dropped"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/cursorfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// Undelivered counts the records in the range that Options.OnlyDelivered leaves out. Waiting and GivenUp include
// records that are routed to other sinks.
type Undelivered struct{ Waiting, DeadLetters, GivenUp uint64 }

// undeliveredRanges has their positions in one shard. A record is in none of them if its fate is in doubt.
type undeliveredRanges struct{ waiting, deadLetters, givenUp tally.Ranges }

// remove returns the selected records that are not in r, and counts the others.
func (u *Undelivered) remove(selected tally.Ranges, r undeliveredRanges) tally.Ranges {
	take := func(holes tally.Ranges) uint64 {
		before := selected.Count()
		selected = selected.Without(holes)
		return before - selected.Count()
	}
	u.DeadLetters += take(r.deadLetters)
	u.GivenUp += take(r.givenUp)
	u.Waiting += take(r.waiting)
	return selected
}

// readCursors returns the cursors of o.Sink by shard. There are none for a sink that the daemon has not run with.
func readCursors(o Options) (map[int]cursorfile.State, error) {
	if o.Sink == "" {
		return nil, nil
	}
	bySink, err := inventory.Cursors(o.Data)
	if err != nil && o.OnlyDelivered {
		return nil, fmt.Errorf("read the cursors: %w", err)
	}
	cursors, ok := bySink[o.Sink]
	if !ok && o.Sink == config.DefaultName {
		cursors = bySink[config.LogCursor]
	}
	return cursors, nil
}

// readUndelivered returns the ranges by shard.
func readUndelivered(o Options, cursors map[int]cursorfile.State) (map[int]undeliveredRanges, error) {
	if !o.OnlyDelivered {
		return nil, nil
	}
	letters, err := readLetters(o)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the dead letters: %w", err)
	}
	// A letter is in this list before it leaves the queue, so in this order none is missed.
	drops, err := dropped.Read(o.Path, o.Sink)
	if err != nil {
		return nil, err
	}
	all := map[int]undeliveredRanges{}
	for shard, cursor := range cursors {
		all[shard] = undeliveredRanges{
			waiting: waiting(cursor), deadLetters: tally.Union(letters[shard]),
			givenUp: tally.Union(givenUp(cursor), drops[shard]),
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
	return tally.Ranges{backlog}.Without(tally.Union(cursor.Finished))
}

func givenUp(cursor cursorfile.State) tally.Ranges {
	t, _ := tally.Of(cursor) // without a tally, nothing is known to be given up
	skipped := t.Ranges(tally.Expired, tally.Discarded, tally.OverLimit)
	forSomeSourcesOnly := tally.Ranges{{To: t.Rerouted}}
	return tally.Union(skipped.Without(forSomeSourcesOnly), t.Ranges(tally.Dropped))
}

func readLetters(o Options) (map[int][]wab.Range, error) {
	dir, err := vfs.OpenDir(filepath.Join(o.Path, config.DeadLetterDir(o.Sink)))
	if err != nil {
		return nil, err
	}
	defer dir.Close() // read-only
	store, err := deadletter.Open(dir, deadletter.Options{Codec: o.Codec, ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer store.Close() // read-only
	byShard := map[int][]wab.Range{}
	for letter, err := range store.List() {
		if err != nil {
			continue // the record of an unreadable letter is replayed
		}
		shard, pos, _ := account.Place(letter.Segment, letter.Index)
		byShard[shard] = append(byShard[shard], tally.Run(pos, 1))
	}
	return byShard, nil
}

package daemon

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/beat"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// A record outside the log gets to a sink as a requeued letter, which keeps the id it was acked with.
// That is the way for the letters of a sink that was removed or no longer takes their source, and for
// records that come back from quarantine.

const (
	// handOverRecords and handOverBytes limit the letters that are moved at once.
	handOverRecords = 1000
	handOverBytes   = 4 << 20
	// letterOverhead is more than a store charges for a letter besides its payload.
	letterOverhead = 2 << 10
	// retryInterval is the pause before background work is tried again.
	retryInterval = time.Second
)

// requeue durably gives each letter to the sinks that take its source. If wait is set, it waits for
// space in their stores.
func (set *sinkSet) requeue(ctx context.Context, letters []deadletter.Letter, wait bool) error {
	for _, v := range set.deliveries {
		own := slices.DeleteFunc(slices.Clone(letters),
			func(l deadletter.Letter) bool { return !v.sources.Has(l.Source) })
		for len(own) > 0 {
			n, err := v.requeueSome(ctx, own)
			if errors.Is(err, deadletter.ErrFull) && wait {
				v.log.Warn("records are waiting for space in the dead-letter store", "error", err)
				if beat.Sleep(ctx, retryInterval) {
					continue
				}
			}
			if err != nil {
				return err
			}
			own = own[n:]
		}
	}
	return nil
}

// requeueSome requeues as many of the first letters as fit, and returns their number.
func (v *delivery) requeueSome(ctx context.Context, letters []deadletter.Letter) (int, error) {
	st := v.dead.Stats()
	var ids []record.ID
	for i := range letters {
		if st.Bytes += int64(len(letters[i].Payload)) + letterOverhead; i > 0 && st.Bytes > st.MaxBytes {
			break
		}
		letters[i].Requeued, letters[i].Parked, letters[i].Strikes = true, false, 0
		ids = append(ids, letters[i].ID)
	}
	added := v.account.Inherit(ctx, letters[:len(ids)])
	// This wakes the drain, and covers letters that the store had. The others may be delivered by now.
	if _, err := v.dead.Requeue(ctx, ids...); err != nil && !errors.Is(err, deadletter.ErrNotFound) {
		return 0, err
	}
	return len(ids), added
}

// handOver moves the parked and requeued letters for which leaves is true from a store to the sinks
// that take their source, and returns their number.
func (set *sinkSet) handOver(ctx context.Context, from *deadletter.Store, leaves func(record.Source) bool, wait bool,
) (moved int, err error) {
	for refs := from.Waiting(func(deadletter.Ref, *deadletter.Letter) bool { return true }); len(refs) > 0; {
		read, unread := from.ReadWaiting(refs[:min(len(refs), handOverRecords)], handOverBytes)
		refs, err = refs[len(read):], errors.Join(err, unread)
		var letters []deadletter.Letter
		var ids []record.ID
		for _, l := range read {
			if l != nil && leaves(l.Source) {
				letters, ids = append(letters, *l), append(ids, l.ID)
			}
		}
		if err := set.requeue(ctx, letters, wait); err != nil {
			return moved, err
		}
		set.countMoved(from, letters)
		if err := from.Delivered(ctx, ids...); err != nil {
			return moved, err
		}
		moved += len(ids)
	}
	return moved, err
}

// countMoved takes letters out of the balance of the sink whose store they leave, if it is still configured.
func (set *sinkSet) countMoved(from *deadletter.Store, letters []deadletter.Letter) {
	var moved []record.Coordinate
	for i := range letters {
		moved = append(moved, letters[i].Coordinate)
	}
	for _, v := range set.deliveries {
		if v.dead == from {
			v.account.Leaving(tally.Moved, moved)
		}
	}
}

// rerouteLetters hands over the letters that wait for a sink that no longer takes their source. The
// drains are not running yet. A letter that cannot be moved is delivered to the sink that has it.
func (set *sinkSet) rerouteLetters() {
	for _, v := range set.deliveries {
		if v.sources.All() {
			continue
		}
		n, err := set.handOver(context.Background(), v.dead,
			func(s record.Source) bool { return !v.sources.Has(s) }, false)
		if n > 0 {
			v.log.Info("gave parked and requeued records to the sinks that take their source", "letters", n)
		}
		if err != nil {
			v.log.Warn("cannot reroute parked and requeued records; they stay with this sink", "error", err)
		}
	}
}

// openRemoved opens the dead letters of the sinks that are no longer configured.
func (set *sinkSet) openRemoved(cfg config.Config) error {
	entries, err := set.storage.data.ReadDir(".")
	for _, e := range entries {
		name, ok := config.ParseDeadLetterDir(e.Name)
		if !ok || !e.Mode.IsDir() || cfg.HasSink(name) {
			continue
		}
		store, err := set.storage.openDeadLetters(cfg, filepath.Join(cfg.WAB.Dir, e.Name))
		if err != nil {
			set.unlimited.Warn("cannot read the dead letters of a removed sink", "sink", name, "error", err)
			continue
		}
		set.removed = append(set.removed, admin.LetterStore{Sink: name, Store: store, Removed: true})
		if st := store.Stats(); st.Letters > 0 && len(set.holds) == 0 {
			set.unlimited.Warn("a removed sink has dead letters; those that are parked or requeued go to the sinks "+
				"that take their source", "sink", name, "letters", st.Letters, "final", st.Letters-st.Parked-st.Requeued,
				"command", "weir deadletter list --sink-name "+name)
		}
	}
	return err
}

// forward hands over the letters of a removed sink as they are requeued, until ctx is done.
func (set *sinkSet) forward(ctx context.Context, from admin.LetterStore) {
	for version := uint64(0); ; {
		n, err := set.handOver(ctx, from.Store, func(record.Source) bool { return true }, true)
		if n > 0 {
			set.log.Info("gave the letters of a removed sink to the sinks that take their source", "sink", from.Sink,
				"letters", n)
		}
		if err != nil && ctx.Err() == nil {
			set.log.Warn("cannot hand over the letters of a removed sink; retrying", "sink", from.Sink, "error", err)
			beat.Sleep(ctx, retryInterval)
		} else if version, err = from.WaitRequeued(ctx, version); err != nil {
			return
		}
	}
}

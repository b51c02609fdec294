package inventory

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs"
)

// ErasureLoss predicts which records wab.Log.Erase takes from the reach of a replay. data is the log's directory,
// which is at dataPath, and cursors has the log's cursor for each shard.
func ErasureLoss(data vfs.FS, dataPath string, codec *segment.Codec, cursors []wab.Position, until time.Time,
) (loss admin.Erasure, err error) {
	// An erasure waits for these, and reports the letters that cannot be read.
	spilled, _ := spilledPositions(data, dataPath, codec, func(l *deadletter.Letter) bool {
		return until.IsZero() || !l.Appended.After(until)
	})
	data = retained.FollowRenames(data)
	shards, err := retained.List(data)
	if err != nil {
		return loss, err
	}
	for _, shard := range shards {
		if shard.Number >= len(cursors) { // it has appeared since the log was opened
			continue
		}
		next := cursors[shard.Number]
		var segments []deliveredSegment
		for _, listed := range slices.Concat(shard.Segments, shard.Shadowed) {
			s, err := measureDelivered(data, listed, next)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return loss, fmt.Errorf("read %s: %w", listed.Path, err)
			}
			if s.records+s.waiting > 0 {
				segments = append(segments, s)
			}
		}
		if keepsLater := !until.IsZero() && shard.Horizon.Exists(); keepsLater {
			segments = upToTime(segments, until)
		}
		stillInLog := tally.Ranges{{From: next, To: wab.Position{Segment: math.MaxUint64}}}
		loss.Waiting += spilled[shard.Number].Without(stillInLog).Count()
		for _, s := range segments {
			loss.Records += s.records - s.countPassed(spilled)
			loss.Waiting += s.waiting
			loss.Bytes += s.Size
			if last := time.Unix(0, s.Last); last.After(loss.Newest) {
				loss.Newest = last
			}
		}
	}
	return loss, nil
}

// upToTime returns the segments up to the last one with a record from before until, like retained.Store.Erase.
func upToTime(segments []deliveredSegment, until time.Time) []deliveredSegment {
	last := uint64(0)
	for _, s := range segments {
		if min(s.First, s.Last) < until.UnixNano() {
			last = max(last, s.Number)
		}
	}
	return slices.DeleteFunc(segments, func(s deliveredSegment) bool { return s.Number > last })
}

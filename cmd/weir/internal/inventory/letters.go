package inventory

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/engine/sinkplan"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/vfs"
)

// OpenQueue opens the dead-letter queue of a sink for reading. dataPath is the data directory.
func OpenQueue(dataPath, sink string, codec *segment.Codec) (*account.Stored, error) {
	return account.OpenStored(filepath.Join(dataPath, datadir.DeadLetterDir(sink)), codec)
}

// eachQueue calls visit for every dead-letter queue, and joins the errors.
func eachQueue(data vfs.FS, dataPath string, codec *segment.Codec, visit func(string, *account.Stored) error) error {
	sinks, err := datadir.Queues(data)
	for _, sink := range sinks {
		queue, failed := OpenQueue(dataPath, sink, codec)
		if failed == nil {
			failed = visit(sink, queue)
			queue.Close()
		}
		if failed != nil && !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, fmt.Errorf("read %s: %w", datadir.DeadLetterDir(sink), failed))
		}
	}
	return err
}

// spilledPositions returns, by shard, the spilled records of any sink that want selects.
func spilledPositions(data vfs.FS, dataPath string, codec *segment.Codec, want func(*deadletter.Letter) bool,
) (map[int]tally.Ranges, error) {
	all := map[int]tally.Ranges{}
	err := eachQueue(data, dataPath, codec, func(_ string, queue *account.Stored) error {
		if queue.Undelivered().Letters(deadletter.Spilled) == 0 {
			return nil
		}
		byShard, err := queue.Positions(func(l *deadletter.Letter) bool { return l.Kind() == deadletter.Spilled && want(l) })
		for shard, positions := range byShard {
			all[shard] = tally.Union(all[shard], positions)
		}
		return err
	})
	return all, err
}

// PresentName returns the name of the sink that was once called name in a data directory, or else name.
func PresentName(dataPath, name string) string {
	data, err := vfs.OpenDir(dataPath)
	if err != nil { // whoever uses the name reports that
		return name
	}
	defer data.Close() // it is only read
	queues, _ := datadir.Queues(data)
	return sinkplan.ReadRoster(data).PresentName(name, queues)
}

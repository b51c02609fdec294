package inventory

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/weir-agent/weir/cmd/weir/internal/account"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Queues returns the names of the sinks that have a dead-letter queue, whether they are configured or not.
func Queues(data vfs.FS) (sinks []string, err error) {
	entries, err := data.ReadDir(".")
	for _, e := range entries {
		if sink, ok := config.ParseDeadLetterDir(e.Name); ok && e.Mode.IsDir() {
			sinks = append(sinks, sink)
		}
	}
	return sinks, err
}

// OpenQueue opens the dead-letter queue of a sink for reading. dataPath is the data directory.
func OpenQueue(dataPath, sink string, codec *segment.Codec) (*account.Stored, error) {
	return account.OpenStored(filepath.Join(dataPath, config.DeadLetterDir(sink)), codec)
}

// eachQueue calls visit for every dead-letter queue, and joins the errors.
func eachQueue(data vfs.FS, dataPath string, codec *segment.Codec, visit func(string, *account.Stored) error) error {
	sinks, err := Queues(data)
	for _, sink := range sinks {
		queue, failed := OpenQueue(dataPath, sink, codec)
		if failed == nil {
			failed = visit(sink, queue)
			queue.Close()
		}
		if failed != nil && !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, fmt.Errorf("read %s: %w", config.DeadLetterDir(sink), failed))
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

// LetterBytes returns the size of the files of all dead-letter queues. It leaves out those that it cannot list.
func LetterBytes(data vfs.FS) (sum int64) {
	sinks, _ := Queues(data)
	for _, sink := range sinks {
		files, _ := data.ReadDir(config.DeadLetterDir(sink))
		for _, f := range files {
			sum += f.Size
		}
	}
	return sum
}

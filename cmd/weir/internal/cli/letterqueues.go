package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/internal/engine/datadir"
	"github.com/weir-agent/weir/wab/vfs"
)

// selectQueues returns the present name of sink, or the names of the configured sinks if sink is empty.
func selectQueues(cfg *config.Config, sink string) (names []string) {
	if sink != "" {
		return []string{inventory.PresentName(cfg.WAB.Dir, sink)}
	}
	for _, s := range cfg.AllSinks() {
		names = append(names, s.Name)
	}
	return names
}

// selectQueuesToRead is like selectQueues, but lets the data directory name the sinks if nothing else does. A command
// that changes letters must not do that, because the directory also has the queues of removed sinks.
func selectQueuesToRead(cfg *config.Config, sink string, hints io.Writer) []string {
	names := selectQueues(cfg, sink)
	isOnlyDefault := slices.Equal(names, []string{config.DefaultName})
	if sink != "" || cfg.File != "" || !isOnlyDefault {
		return names
	}
	stored := storedQueues(cfg.WAB.Dir)
	others := slices.DeleteFunc(slices.Clone(stored), func(name string) bool { return name == config.DefaultName })
	if len(others) == 0 {
		return names
	}
	if !slices.Contains(stored, config.DefaultName) {
		return others
	}
	// Scripts already read the output for the default sink, so it stays as it is.
	fmt.Fprintf(hints, "hint: this leaves out the queues of these sinks: %s. Pass --sink-name, or the daemon's --config\n",
		strings.Join(others, ", "))
	return names
}

// storedQueues returns the sinks that have a dead-letter queue, or nothing if the data directory cannot be read.
func storedQueues(dataPath string) []string {
	data, err := vfs.OpenDir(dataPath)
	if err != nil { // whoever opens a queue reports that
		return nil
	}
	defer data.Close() // it is only read
	sinks, _ := datadir.Queues(data)
	slices.Sort(sinks)
	return sinks
}

// explainNoQueue returns the error for a queue whose directory could not be opened.
func explainNoQueue(dataPath, sink string, err error) error {
	stored := storedQueues(dataPath)
	if !errors.Is(err, fs.ErrNotExist) || len(stored) == 0 {
		return fmt.Errorf("dead letters: %w", err)
	}
	return fmt.Errorf("dead letters: %s has no queue for the sink %q, but for: %s. Choose one with --sink-name, or "+
		"pass the daemon's --config for all of them", dataPath, sink, strings.Join(stored, ", "))
}

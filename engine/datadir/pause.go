package datadir

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/weir-agent/weir/wab/vfs"
)

// pausePrefix and the name of a sink make an empty file, which exists while an operator has paused that sink.
const pausePrefix = "paused."

// EverySink stands in place of a name while all sinks are paused, including those that are added later. No sink can
// have this name.
const EverySink = "+all"

// PausedSinks returns the names under which pauses are stored.
func PausedSinks(data vfs.FS) (sinks []string, err error) {
	entries, err := data.ReadDir(".")
	for _, e := range entries {
		if sink, isPause := strings.CutPrefix(e.Name, pausePrefix); isPause {
			sinks = append(sinks, sink)
		}
	}
	return sinks, err
}

// StorePause durably notes that a sink is paused.
func StorePause(data vfs.FS, sink string) error {
	f, err := data.Create(pausePrefix + sink)
	if err == nil {
		err = f.Close()
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return data.SyncDir(".")
}

// RemovePause undoes StorePause.
func RemovePause(data vfs.FS, sink string) error {
	return errors.Join(data.Remove(pausePrefix+sink), data.SyncDir("."))
}

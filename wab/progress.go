package wab

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-agent/weir/wab/internal/progress"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// loadProgress builds the table of writers from its files and from the segments that they do not
// cover. root lists the data directory. Progress that cannot be read only causes duplicates, so it
// is a fault and not an error.
func (l *Log) loadProgress(root []vfs.Entry) error {
	var files []vfs.Entry
	var failed error
	if slices.ContainsFunc(root, func(e vfs.Entry) bool { return e.Name == progress.Dir }) {
		if files, failed = l.folder.List(progress.Dir); failed == nil {
			// An earlier process may have been killed before it synced a file's name.
			failed = l.folder.SyncDirs(progress.Dir)
		}
	}
	covered, err := l.progress.Load(files, l.folder.Retry)
	if errors.Is(err, progress.ErrVersion) {
		return err
	}
	l.shards[0].faults.Record("progress", errors.Join(failed, err))
	for _, s := range l.shards {
		s.savedThrough, s.lastNumber = covered[s.number], max(s.lastNumber, covered[s.number])
		for _, f := range s.segs {
			if f.header.Progress && f.number > s.savedThrough && !f.isUnread() {
				s.faults.Record("progress", s.replay(f))
				s.lastNumbered = f.number
			}
		}
	}
	l.writers.Expire(l.opts.Now())
	known, _ := l.writers.Counts()
	for _, s := range l.shards {
		s.wantProgress = known > 0
	}
	return nil
}

// replay applies the progress in f up to the first damage, because later progress may cover records
// that are missing. It runs before the shard starts.
func (s *shardState) replay(f *segmentFile) error {
	file, err := s.log.fs.Open(f.name)
	if err != nil {
		return fmt.Errorf("wab: read the progress in %s: %w", f.name, err)
	}
	defer file.Close() // nothing is written
	// Repeats of these records will be acked, but the run that wrote them may not have synced them.
	if f.phase == closed {
		if err := file.SyncData(); err != nil {
			f.retire(retired, fmt.Errorf("wab: sync %s: %w", f.name, err))
		}
	}
	if f.failed != nil {
		return f.failed
	}
	w := segfile.Window{File: file, Scanner: segment.NewScanner(f.header.Nonce, segment.HeaderBytes, 1, f.off)}
	w.Scanner.Codec = s.log.opts.Codec
	w.Scanner.Progress = func(b []byte) { progress.Parse(b, func(e progress.Entry) { s.log.writers.Apply(e) }) }
	for {
		it, err := w.Next()
		if err != nil {
			return fmt.Errorf("wab: read the progress in %s: %w", f.name, err)
		}
		if it.Kind != segment.Record {
			return nil // a reader reports any damage
		}
	}
}

// saveProgress saves the table once a segment with progress has ended. That segment is removed even
// if this fails: a crash before the retry then causes duplicates, but a full disk cannot stop the log.
func (h *housekeeper) saveProgress() (failed bool) {
	h.log.writers.Expire(h.now())
	h.mu.Lock()
	through := h.commit.settledThroughLocked()
	// With wide sources every segment may have progress, so Open would read all that no file covers.
	due := through > h.savedThrough && (h.lastNumbered > h.savedThrough || h.log.opts.WideSources)
	h.mu.Unlock()
	if !due {
		return false
	}
	if err := h.log.progress.Save(h.number, through); err != nil {
		h.faults.Record("progress", err)
		return true
	}
	h.faults.Clear("progress")
	h.savedThrough = through
	return false
}

package wab

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/internal/progress"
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

// replay applies the progress in f whose records are on stable storage, because repeats of them will
// be acked. It runs before the shard starts.
func (s *Shard) replay(f *segmentFile) error {
	unproved, err := s.applyProved(f)
	if err != nil || len(unproved) == 0 {
		return err
	}
	if f.awaitsFooter() {
		if err := s.housekeeper.sealCopy(f); err != nil {
			f.retire(retired, fmt.Errorf("wab: copy %s, whose end may not be on the disk: %w", f.name, err))
		}
	}
	if f.phase == sealed {
		_, err = s.applyProved(f) // from the copy: the kernel may have dropped a page meanwhile
		return err
	}
	for _, e := range unproved {
		s.log.shardOf(Writer{e.Key}).commit.doubtLocked(e.Key, e.Number)
	}
	return f.failed
}

// groupEntry is an entry in a segment, with the offset at which its group ends.
type groupEntry struct {
	progress.Entry
	end int64
}

// applyProved applies the progress in f that a footer, the cursor file or a later group proves synced,
// and returns the rest. It stops at the first damage, because later progress may cover records that
// are missing.
func (s *Shard) applyProved(f *segmentFile) (unproved []groupEntry, err error) {
	file, err := s.log.fs.OpenRead(f.name)
	if err != nil {
		return nil, fmt.Errorf("wab: read the progress in %s: %w", f.name, err)
	}
	defer file.Close() // read only
	allSynced := f.phase == sealed || s.cursor.provesSynced(f)
	w := segfile.Window{File: file, Scanner: segment.NewScanner(f.header.Nonce, segment.HeaderBytes, 1, f.off)}
	w.Scanner.Codec = s.log.opts.Codec
	w.Scanner.Progress = func(b []byte) {
		progress.Parse(b, func(e progress.Entry) { unproved = append(unproved, groupEntry{e, w.Scanner.Offset()}) })
	}
	for {
		it, err := w.Next()
		if err != nil {
			return nil, fmt.Errorf("wab: read the progress in %s: %w", f.name, err)
		}
		for len(unproved) > 0 && (allSynced || unproved[0].end <= w.Scanner.Durable()) {
			s.log.writers.Apply(unproved[0].Entry)
			unproved = unproved[1:]
		}
		if it.Kind != segment.Record {
			return unproved, nil // a reader reports any damage
		}
	}
}

// shardOf returns the shard that Writer.Shard chooses for w.
func (l *Log) shardOf(w Writer) *Shard { return l.shards[w.Shard(l.opts.Shards)] }

// saveProgress saves the table once a segment with progress has ended. That segment is removed even
// if this fails: a crash before the retry then causes duplicates, but a full disk cannot stop the log.
func (h *housekeeper) saveProgress() (failed bool) {
	h.log.writers.Expire(h.now())
	h.mu.Lock()
	through := h.commit.settledThroughLocked()
	// With wide sources every segment may have progress, so Open would read all that no file covers.
	due := through > h.savedThrough && (h.lastNumbered > h.savedThrough || h.log.opts.WideSources)
	h.mu.Unlock()
	retrying := h.claimUnsaved.Swap(false)
	if !due && !retrying {
		return false
	}
	if err := h.log.progress.Save(h.number, through); err != nil {
		if retrying {
			h.claimUnsaved.Store(true)
		}
		h.faults.Record("progress", err)
		return true
	}
	h.faults.Clear("progress")
	h.savedThrough = max(h.savedThrough, through)
	return false
}

package filesource

import (
	"context"
	"errors"
	"io/fs"
	"runtime"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/weir-agent/weir/internal/base/beat"
)

// Scans are spaced by these times for each file that the last one saw, so that their share of the CPU
// does not depend on the number of files.
const (
	// afterChange applies if a name has changed, or a scan has left something undecided.
	afterChange = 50 * time.Microsecond
	// unwatched applies if events may be missing, and watched otherwise.
	unwatched = 200 * time.Microsecond
	watched   = time.Millisecond
	// betweenScans is the least time after a scan, however few files it saw.
	betweenScans = 10 * time.Millisecond
)

const (
	// pollInterval is the usual time between two scans, unless events report every change.
	pollInterval = 500 * time.Millisecond
	// gather is how long events are collected, so that lines share a sync.
	gather = 2 * time.Millisecond
	// pause is how long events are left to the kernel after a round that stored lines. It merges them,
	// so the cost of a busy file follows the rounds and not the writes.
	pause = 35 * time.Millisecond
)

// watcher reports changes in directories. It only makes the source quicker: scans find everything.
type watcher struct {
	*fsnotify.Watcher      // nil if there are no events
	complete          bool // every directory is watched
	writers           writers
}

func newWatcher() *watcher {
	w := new(watcher)
	if runtime.GOOS == "linux" { // elsewhere, fsnotify opens every file of a directory
		w.Watcher, _ = fsnotify.NewWatcher() // nil at the user's limit
	}
	return w
}

func (w *watcher) close() {
	w.writers.close()
	if w.Watcher != nil {
		_ = w.Close() // nothing depends on it
	}
}

// watch watches the directories that a scan has read.
func (s *Source) watch(l *listing) {
	w := s.watcher
	if w.Watcher == nil {
		return
	}
	for _, dir := range w.WatchList() {
		if _, ok := l.entries[dir]; !ok {
			_ = w.Remove(dir) // it may be gone
			w.writers.unwatch(dir)
		} else {
			delete(l.entries, dir)
		}
	}
	w.complete = true
	for dir := range l.entries {
		if err := w.Add(dir); err == nil {
			w.writers.watch(dir)
			s.changed = true // something may have happened since the scan
		} else if !errors.Is(err, fs.ErrNotExist) {
			w.complete = false
		}
	}
}

// scanDue returns when to scan next.
func (s *Source) scanDue() time.Time {
	least, each := s.set.interval, unwatched
	switch {
	case s.changed:
		least, each = min(least, betweenScans), afterChange
	case s.undecided:
		each = afterChange
	case s.watcher.complete:
		each = watched
	}
	due := s.lastScan.Add(max(least, each*time.Duration(len(s.files))))
	// A network file system has no events for the writes of other machines, so only scans find them.
	eventsSuffice := each == watched && !s.scanFoundText
	if eventsSuffice && s.set.interval == pollInterval {
		return beat.After(due)
	}
	return due
}

// await takes events until limit, or until shortly after one that gives the source work if eager is set.
func (s *Source) await(ctx context.Context, limit time.Duration, eager bool) {
	var events <-chan fsnotify.Event
	var failures <-chan error
	if w := s.watcher.Watcher; w != nil {
		events, failures = w.Events, w.Errors
	}
	finishAsked := s.finishAsked
	if s.finishing {
		finishAsked = nil
	}
	began := time.Now()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for first := true; ; first = false {
		hasWork := true
		select {
		case e := <-events:
			hasWork = s.noteEvent(e)
		case <-failures: // events were lost
			s.changed = true
		case done := <-s.scanRequests:
			s.scanAwaited = append(s.scanAwaited, done)
			s.changed = true
			return
		case <-finishAsked:
			return
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
		wasQuiet := first && time.Since(began) >= pause
		if s.appended && !wasQuiet {
			time.Sleep(min(pause, limit) - time.Since(began))
		}
		if !hasWork || !eager {
			continue
		}
		if wasQuiet && !s.changed { // a lone write has nothing to share a sync with
			return
		}
		timer.Reset(min(gather, limit-time.Since(began)))
		eager = false
	}
}

// noteEvent applies e, and reports whether it may give the source work.
func (s *Source) noteEvent(e fsnotify.Event) bool {
	if e.Op != fsnotify.Write {
		s.changed = s.changed || !s.own.has(e.Name)
		return true
	}
	st := s.byName[e.Name]
	if st == nil || st.State > finished || st.holder == nil {
		return false
	}
	s.noteWrite(st)
	return true
}

// noteWrite has st read, because an event says that its file was written.
func (s *Source) noteWrite(st *stream) {
	st.State = min(st.State, draining)
	st.written = true
	s.activate(st)
}

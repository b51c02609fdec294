package secret

import (
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// maxAge is how long a value is kept while its files look the same. It bounds the delay for a change
	// that keeps a file's size and time.
	maxAge = time.Second
	// clockTick covers the kernel's coarse clock: two writes this close may leave the same time.
	clockTick = 50 * time.Millisecond
)

// Live is a value that is made from files, and made again when they change. It looks them up by name at
// each use, so it follows a rename and a swap of symbolic links. It is safe for concurrent use.
type Live[T any] struct {
	load  func() (T, error)
	paths []string

	mu       sync.Mutex
	value    T             // of the last load that succeeded
	loadedAt time.Time     // when that load began; zero before the first
	seen     []fs.FileInfo // the files just before that load
}

// Follow returns the value that load makes from the named files. It ignores empty names, and reads nothing
// before the first Get.
func Follow[T any](load func() (T, error), names ...string) *Live[T] {
	l := &Live[T]{load: load}
	for _, name := range names {
		path, _ := Path(name) // load reports the error
		if path != "" {
			l.paths = append(l.paths, path)
		}
	}
	return l
}

// Get returns the value for the files as they are now. If they cannot be loaded, it returns the error
// together with the last good value, and the next call tries again.
func (l *Live[T]) Get() (T, error) {
	// Look before loading, so that the next call notices a change during the load.
	now := time.Now()
	files := make([]fs.FileInfo, len(l.paths))
	for i, path := range l.paths {
		files[i], _ = os.Stat(path) // nil counts as changed, and load reports the error
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isCurrent(files, now) {
		return l.value, nil
	}
	value, err := l.load()
	if err != nil {
		return l.value, err
	}
	l.value = value
	l.loadedAt = now
	l.seen = files
	return value, nil
}

func (l *Live[T]) isCurrent(files []fs.FileInfo, now time.Time) bool {
	switch {
	case l.loadedAt.IsZero():
		return false
	case len(files) == 0, slices.ContainsFunc(files, isStream):
		return true
	case now.Sub(l.loadedAt) >= maxAge:
		return false
	}
	return slices.EqualFunc(l.seen, files, l.isUnchanged)
}

// isStream reports whether a file is a pipe or a terminal. A second read of it would block.
func isStream(file fs.FileInfo) bool {
	return file != nil && file.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) != 0
}

func (l *Live[T]) isUnchanged(was, is fs.FileInfo) bool {
	if !os.SameFile(was, is) { // also if one is nil
		return false
	}
	hadSettled := l.loadedAt.Sub(was.ModTime()).Abs() > clockTick
	return hadSettled && was.ModTime().Equal(is.ModTime()) && was.Size() == is.Size()
}

// Package filesource follows files and stores each line that is appended to them.
//
// A file's position is the offset up to which its records are stored. It is saved only after the
// log acks them, so a crash may duplicate lines but never loses any. The source handles these
// changes to a file, even if they happen repeatedly or while weir is not running:
//
//	appended to           the new lines are read
//	renamed               it is read to the end
//	copied and truncated  the copy is read from the position, and the file from the start
//	truncated             it is read from the start
//	removed               it is read to the end if it was open; otherwise Observer.Gone is called
//
// To find renamed files and copies, the source also reads files whose name is a followed path plus
// a suffix (app.log.1, app.log-20260101), if they were modified since the last scan. It identifies
// a file by its device, its inode, and the bytes before its position.
package filesource

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/weir-agent/weir/sources"
)

const (
	// maxRecordBytes is the length at which a long line is split into several records.
	maxRecordBytes = 1 << 20
	// maxRecords bounds the number of records stored per read.
	maxRecords = 4096
	// defaultMaxOpen is how many idle files may stay open.
	defaultMaxOpen = 256
	// defaultInterval is how often the source polls for new files and lines.
	defaultInterval = 500 * time.Millisecond
	// defaultCloseAfter is how long a file that matches no pattern may be idle before it is closed.
	defaultCloseAfter = time.Minute
	// forgetAfter is how long a rotated file must be idle before it is forgotten. It must exceed
	// timeSlack.
	forgetAfter = time.Minute
	// defaultFlushAfter is how long a file's last record waits for continuation lines when
	// record_start is set.
	defaultFlushAfter = 2 * time.Second
	// saveEvery is how often positions are saved.
	saveEvery = time.Second
	// timeSlack is how far file modification times may lag the clock.
	timeSlack = 2 * time.Second
	// dirSlack exceeds the granularity of directory modification times.
	dirSlack = 50 * time.Millisecond
)

// Source is the file source. Its fields belong to the goroutine in Run.
type Source struct {
	set    Options
	log    sources.Log
	start  *regexp.Regexp // nil: each line is a record
	files  []*file
	opened int // number of open files
	buffer []byte

	lastScan   time.Time        // time of the last scan that cannot have missed a file
	missed     bool             // the latest scan may have missed a file
	unreadable map[string]error // paths that the latest scan could not read
	saved      time.Time
	dirty      bool // a position has changed since the last save
}

var _ sources.Source = (*Source)(nil)

// New validates o and loads the saved positions. It does not open the followed files.
func New(o Options, to sources.Log) (*Source, error) {
	if err := o.complete(); err != nil {
		return nil, err
	}
	s := &Source{set: o, log: to, buffer: make([]byte, maxKnownBytes+maxRecordBytes)}
	if o.RecordStart != "" {
		s.start = regexp.MustCompile(o.RecordStart) // validated by complete
	}
	if err := s.load(); err != nil {
		return nil, fmt.Errorf("source.file: load positions: %w", err)
	}
	return s, nil
}

// Run implements sources.Source.
func (s *Source) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		now := time.Now()
		s.scan(now)
		busy := false
		for _, f := range s.files {
			if ctx.Err() == nil && s.follow(f, now) {
				busy = true
			}
		}
		s.forget(now)
		if s.dirty && now.Sub(s.saved) >= saveEvery {
			s.save(now)
		}
		if !busy {
			pause(ctx, s.set.interval)
		}
	}
	if s.dirty {
		s.save(time.Now())
	}
	for _, f := range s.files {
		s.close(f)
	}
	return nil
}

func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// Close implements sources.Source. It does nothing: Run closes the files, and blocks only on the
// log.
func (s *Source) Close() error { return nil }

func (s *Source) failed(err error) {
	if f := s.set.Observer.Failed; f != nil {
		f(fmt.Errorf("source.file: %w", err))
	}
}

// scan finds new files and updates the names of known ones.
func (s *Source) scan(now time.Time) {
	known := map[identity]*file{}
	for _, f := range s.files {
		known[f.ID] = f
		f.matched, f.rotated = false, false
	}
	s.unreadable = map[string]error{}
	since := s.lastScan.Add(-timeSlack)
	directories := s.directories()
	before := modTimes(directories)
	for _, pattern := range s.set.Paths {
		s.checkParents(filepath.Dir(pattern)) // rotated checks the directory itself
		paths, _ := filepath.Glob(pattern)    // the pattern was validated
		for _, path := range paths {
			if f := s.track(known, path, path, time.Time{}); f != nil {
				f.matched = true
			}
		}
	}
	for name, path := range s.rotated(directories) {
		if f := s.track(known, path, name, since); f != nil {
			f.rotated = true
		}
	}
	for _, f := range s.files {
		if f.matched || f.rotated || s.isUnreadable(f.Path) {
			f.found = now
		}
	}
	for _, err := range s.unreadable {
		s.failed(err)
	}
	// A file that is renamed during the scan can be missed under both names. If a directory
	// changed or was unreadable, keep lastScan, so that the next scan covers the same period, and
	// have forget keep missing files.
	settled := func(a, b time.Time) bool { return a.Equal(b) && now.Sub(a) > dirSlack }
	s.missed = len(s.unreadable) > 0 || !maps.EqualFunc(before, modTimes(s.directories()), settled)
	if !s.missed {
		s.lastScan = now
	}
}

// track updates and returns the file that is currently called name. An unknown file is added, with
// its records attributed to path, unless it was last modified before since.
func (s *Source) track(known map[identity]*file, path, name string, since time.Time) *file {
	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() {
		s.markUnreadable(name, err)
		return nil // it may be gone already
	}
	f := known[identityOf(info)]
	if f == nil {
		if info.ModTime().Before(since) {
			return nil
		}
		f = &file{position: position{Path: path, ID: identityOf(info)}}
		s.resume(f, name)
		known[f.ID] = f
		s.files = append(s.files, f)
		s.dirty = true
	}
	f.unread = f.unread || info.Size() != f.size
	f.name, f.size = name, info.Size()
	return f
}

// forget drops closed files that no longer match a pattern. It keeps a rotated file until it has
// been idle long enough that scan will not mistake it for a new one.
func (s *Source) forget(now time.Time) {
	kept := s.files[:0]
	for _, f := range s.files {
		if f.open != nil || f.matched || f.rotated && (f.unread || s.lastScan.Sub(f.changed) < forgetAfter) ||
			!f.rotated && s.missed && now.Sub(f.found) < forgetAfter {
			kept = append(kept, f)
			continue
		}
		if !f.rotated && !f.finished && f.size != f.Offset && s.set.Observer.Gone != nil {
			s.set.Observer.Gone(f.Path, f.Offset)
		}
		s.dirty = true
	}
	clear(s.files[len(kept):])
	s.files = kept
}

// follow stores up to one buffer of new data from f. It reports whether to poll again immediately.
func (s *Source) follow(f *file, now time.Time) bool {
	if f.open == nil && (!f.unread || !s.reopen(f, now)) {
		return false
	}
	f.unread = false
	if info, err := f.open.Stat(); err == nil && info.Size() != f.end {
		f.end, f.changed = info.Size(), now
	}
	n, err := f.open.ReadAt(s.buffer, f.KnownAt)
	if err != nil && err != io.EOF {
		s.failed(err)
		return false
	}
	if !bytes.HasPrefix(s.buffer[:n], f.Known) {
		return s.rewind(f, now)
	}
	f.truncated = false
	data := s.buffer[f.Offset-f.KnownAt : n]
	idle := now.Sub(f.changed)
	atEOF := n < len(s.buffer)
	final := atEOF && !f.matched && idle >= s.set.closeAfter // a partial line will never be completed
	records, used := s.split(data, atEOF && idle >= s.set.flushAfter, final)
	if used == 0 {
		f.advance(data, 0)
		// Keep the file open if possible, so that it can still be read after a rename or removal.
		if final || s.opened > s.set.maxOpen {
			f.unread = len(data) > 0 // keep polling until a timeout completes the last record
			f.finished = !f.matched && !f.unread
			s.close(f)
		}
		return false
	}
	if err := sources.Store(s.log, s.format(f, records)...); err != nil {
		s.failed(err)
		return false
	}
	f.advance(data, used)
	s.dirty = true
	if stored := s.set.Observer.Stored; stored != nil {
		stored(f.Path, f.Offset)
	}
	return true
}

func (s *Source) reopen(f *file, now time.Time) bool {
	in, err := os.OpenFile(f.name, os.O_RDONLY|nonBlocking, 0)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			s.failed(err)
		}
		return false
	}
	info, err := in.Stat()
	if err != nil || identityOf(info) != f.ID { // just renamed; the next scan finds it
		in.Close()
		return false
	}
	f.open = in
	if f.changed.IsZero() { // reopening must not restart the idle timeouts
		f.changed = now
	}
	s.opened++
	return true
}

func (s *Source) close(f *file) {
	if f.open != nil {
		f.open.Close() // read-only
		f.open = nil
		s.opened--
	}
}

// Package filesource follows files and stores each line that is appended to them.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// A stream is the text that a program wrote to a followed path between two rotations. Files come and go, and
// hold a stream for a while. The log stores each stream's position in the same write as the lines before it.
//
// A scan has three steps: observe.go gathers facts about the files, decide.go matches streams to files, and
// apply.go acts on that. Text is skipped only on proof that it is stored. In doubt it is stored again, and
// Observer.Reread says so.
//
// # Where to look
//
//   - join.go, held.go: a container's messages, across rotations and restarts.
//   - deleted.go: when a deleted file is closed.
package filesource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/sources"
)

// Source is the file source. Apart from what mu guards, its fields belong to the goroutine in Run.
type Source struct {
	inputs   []*input
	set      Options // of the first input, for what all share
	own      ownFiles
	store    store
	watcher  *watcher
	buffer   []byte
	entries  []entry // reused by each read
	appended bool    // the last round stored lines
	// readLimit is the number of records after which a read stops.
	readLimit int

	streams   []*stream
	dormant   []*stream // those whose path no input takes
	ages      int
	byName    map[string]*stream
	active    map[*stream]bool // those that may have unread text
	dirty     map[*stream]bool // those with changes that no record carries
	forgotten map[*stream]bool
	opened    int              // number of open files
	unopened  map[string]error // since the last scan

	files    map[identity]*candidate // as of the last scan
	unsure   map[*candidate]bool     // those of them that could not be read
	budget   recheckBudget
	lastScan time.Time
	// changed means that a name may have changed since the last scan, and undecided that it has left a
	// question for the next.
	changed, undecided bool
	// lossPending means that the last scan has missed a file that may have unread text, and not given up yet.
	lossPending bool
	// scanFoundText means that the round of the last scan stored lines.
	scanFoundText bool
	// scanned lists the patterns that have had their first scan. Under any other, files that were
	// rotated before began are not read.
	scanned []selection
	stored  []selection     // the same, as last saved
	resumed map[string]bool // the paths that an earlier run has followed
	began   time.Time
	// upgrading means that an earlier release has scanned the patterns.
	upgrading bool

	scanRequests chan chan struct{} // from Scan, which waits until its channel is closed
	scanAwaited  []chan struct{}
	stopped      chan struct{} // closed when Run ends
	stopOnce     sync.Once

	finishAsked chan struct{} // closed by Finish
	finishOnce  sync.Once
	finishing   bool // Run has noticed that

	work work // safe for concurrent use

	mu         sync.Mutex
	unread     unreadText
	lastLoss   Loss
	rereads    int64
	cutLines   int64
	problems   []string
	unreadable int
	unmounted  []string
}

var _ sources.Source = (*Source)(nil)

// New validates o and loads the positions. It does not open the followed files.
func New(o Options, to sources.Log) (*Source, error) { return NewShared(Input{Options: o, Log: to}) }

// NewShared is like New for several inputs, whose logs must append to the same shard. A file belongs to the
// first input that matches it, and keeps its position when the inputs change. State, Own, LowSpace and
// Observer are those of the first.
func NewShared(inputs ...Input) (*Source, error) {
	if len(inputs) == 0 {
		return nil, errors.New("source.file: there is no input")
	}
	s := &Source{
		watcher: new(watcher), buffer: make([]byte, tailBytes+maxRecordBytes), active: map[*stream]bool{},
		dirty: map[*stream]bool{}, forgotten: map[*stream]bool{}, unopened: map[string]error{},
		resumed: map[string]bool{}, scanRequests: make(chan chan struct{}), stopped: make(chan struct{}),
		readLimit: maxRecords, finishAsked: make(chan struct{}),
	}
	for _, from := range inputs {
		in, err := newInput(from)
		if err != nil {
			return nil, err
		}
		s.inputs = append(s.inputs, in)
	}
	s.set = s.inputs[0].Options
	s.own = findOwnFiles(append([]string{s.set.State, s.set.State + ".new"}, s.set.Own...))
	if err := s.load(inputs[0].Log); err != nil {
		return nil, fmt.Errorf("source.file: load positions: %w", err)
	}
	s.streams = slices.DeleteFunc(s.streams, func(st *stream) bool {
		if st.input.takes(st.Path) {
			return false
		}
		s.dormant = append(s.dormant, st)
		return true
	})
	return s, nil
}

// Run implements sources.Source.
func (s *Source) Run(ctx context.Context) error {
	s.watcher = newWatcher()
	defer s.watcher.close()
	defer s.stopOnce.Do(func() { close(s.stopped) })
	for ctx.Err() == nil {
		s.noticeFinish()
		busy, err := s.round(ctx, time.Now())
		if s.hasFinished() {
			break
		}
		limit := time.Until(s.scanDue())
		if busy {
			limit = 0
		} else if len(s.active) > 0 {
			limit = min(limit, s.set.interval)
		}
		s.await(ctx, limit, err == nil)
	}
	s.stop()
	return nil
}

// Scan has Run look at all files, and returns once Stats covers what was written before the call, or Run has ended.
func (s *Source) Scan(ctx context.Context) error {
	done := make(chan struct{})
	requests := s.scanRequests
	for {
		select {
		case requests <- done:
			requests = nil
		case <-done:
			return nil
		case <-s.stopped:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// round scans if that is due, and reads. It reports whether there is more to read at once.
func (s *Source) round(ctx context.Context, now time.Time) (busy bool, err error) {
	s.work.Begin()
	defer s.work.End()
	s.watcher.writers.update() // before the kernel's queue overflows
	scan := !now.Before(s.scanDue())
	if scan {
		s.lastScan, s.changed = now, false
		s.scan(now)
	}
	if s.finishing {
		s.setGoals()
	}
	if busy, err = s.readActive(ctx, now); err != nil {
		s.failed(err)
	}
	s.adaptReadLimit(err)
	s.releaseDeleted(err, now)
	s.count(scan)
	if scan {
		s.scanFoundText = s.appended
		for _, done := range s.scanAwaited {
			close(done)
		}
		s.scanAwaited = nil
	}
	return busy, err
}

func (s *Source) stop() {
	s.noteMissedFinish()
	for st := range s.active { // with their sizes, for the count of a loss
		s.dirty[st] = true
	}
	s.save()
	for _, st := range s.streams {
		s.close(st)
	}
}

// Close implements sources.Source. It does nothing: Run closes the files, and blocks only on the
// log.
func (s *Source) Close() error { return nil }

func (s *Source) track(st *stream) {
	s.ages++
	s.setPath(st, st.Path)
	st.age, st.Epoch, st.end = s.ages, s.store.epoch(), -1
	s.streams = append(s.streams, st)
}

// activate has st read in the next round.
func (s *Source) activate(st *stream) {
	s.active[st] = true
	st.nextRead = time.Time{}
}

func (s *Source) failed(err error) {
	if f := s.set.Observer.Failed; f != nil {
		f(fmt.Errorf("source.file: %w", err))
	}
}

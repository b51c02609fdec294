package wab

import (
	"errors"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/internal/faults"
	"github.com/weir-agent/weir/wab/vfs"
)

// shardState is shared by all parts of a shard.
type shardState struct {
	log       *Log
	number    int
	dir       string
	writable  bool
	faults    faults.List    // has its own lock
	leftovers []*segmentFile // empty files awaiting removal; only the housekeeper uses it after Open
	// savedThrough is the last segment that the progress files cover; also only for the housekeeper.
	savedThrough uint64
	// lineage is set by Open, and changes only when an unread segment becomes readable.
	lineage atomic.Pointer[lineage.Lineage]

	wakePreparer, wakeHousekeeper, stop chan struct{}

	// mu guards the fields below and those of the parts. It is never held during I/O or a wait.
	mu         sync.Mutex
	closed     bool
	segs       segmentList
	active     *segmentFile // the last of segs, or nil while no segment can be created
	lastNumber uint64       // the highest segment number ever used
	// wantProgress means that new segments must be able to hold progress. lastNumbered is the last
	// segment with progress that is settled.
	wantProgress bool
	lastNumbered uint64
	stats        statistics
	arrived      event.Event // more records are readable
	waiters      int         // producers that wait for a commit or a segment
	waitsEnded   uint64

	claimUnsaved atomic.Bool // Resume could not save the progress
}

func (s *shardState) path(name string) string { return path.Join(s.dir, name) }

// now returns the time for stored timestamps.
func (s *shardState) now() time.Time { return s.log.opts.Now() }

// describe returns a segmentFile with only its identity set.
func (s *shardState) describe(number, run uint64) *segmentFile {
	return &segmentFile{number: number, run: run, addr: segfile.Name{Number: number, Run: run}.Address(s.number)}
}

// segmentFrom returns the first segment at or after pos, or nil.
func (s *shardState) segmentFrom(pos Position) *segmentFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.segs.from(pos)
}

// openRead opens f. It tries the active name and then the sealed one, because the rename happens
// shortly before f.name is updated.
func (s *shardState) openRead(f *segmentFile) (vfs.File, error) {
	for _, suffix := range []string{segfile.ActiveSuffix, segfile.SealedSuffix} {
		file, err := s.log.fs.OpenRead(s.path(f.stemName() + suffix))
		if !errors.Is(err, fs.ErrNotExist) {
			return file, segfile.ReadFailed(err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.file != nil { // deleted, but still open
		return borrowedFile{f.file}, nil
	}
	return nil, fs.ErrNotExist
}

// borrowedFile is a file that another owner will close.
type borrowedFile struct{ vfs.File }

func (borrowedFile) Close() error { return nil }

// signal wakes the goroutine that owns ch, a channel of capacity 1.
func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

func signalIf(ch chan struct{}, yes bool) {
	if yes {
		signal(ch)
	}
}

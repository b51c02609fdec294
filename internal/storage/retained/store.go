package retained

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// Store owns the retained segments of an open log. It is safe for concurrent use.
//
// A failure to delete a file or to move a horizon stops nothing: Expire retries the step and returns its error.
type Store struct {
	// Lost is called for a segment that goes before its time: its space was needed, or its file is missing. It must
	// not call the store.
	Lost func(s Segment, missing bool)

	fs      vfs.FS
	now     func() time.Time
	period  atomic.Int64
	summary atomic.Pointer[Summary]

	mu     sync.Mutex // held during I/O
	shards []*shardFiles
	bytes  int64
}

// Summary describes all shards. Times are Unix nanoseconds, or 0 for none.
type Summary struct {
	Bytes   int64
	Oldest  int64 // the start of the oldest retained segment
	Horizon int64 // no segment with a later record is known to be gone
}

type shardFiles struct {
	number   int
	segments []keptSegment // in ascending order
	horizon  Horizon
	stored   Horizon  // what the directory has
	garbage  []string // files that are still to be deleted
	// endMissing is when the file of horizon.Newest was found missing, in Unix nanoseconds, or 0.
	endMissing int64
}

type keptSegment struct {
	Segment
	seen time.Time // when the store got it; for the monotonic clock
}

// NewStore returns a store whose period is 0. now is the clock of the append times.
func NewStore(fsys vfs.FS, now func() time.Time) *Store {
	s := &Store{Lost: func(Segment, bool) {}, fs: fsys, now: now}
	s.summary.Store(&Summary{})
	return s
}

// Period returns how long a segment is kept after its last append. 0 means that retention is off.
func (s *Store) Period() time.Duration { return time.Duration(s.period.Load()) }

// SetPeriod changes the period. It deletes nothing before the next call of Expire.
func (s *Store) SetPeriod(d time.Duration) { s.period.Store(int64(d)) }

// Summary never waits for the disk.
func (s *Store) Summary() Summary { return *s.summary.Load() }

// Load takes the store's files from the entries of a shard's directory, and returns the other entries. Call it for
// each shard in order, starting with 0.
func (s *Store) Load(shard int, entries []vfs.Entry) (others []vfs.Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sh := &shardFiles{number: shard}
	s.shards = append(s.shards, sh)
	for _, e := range entries {
		seg, isSegment := parseSegment(shard, e.Name)
		horizon, isHorizon := parseHorizon(e.Name)
		switch {
		case isSegment && seg.Retained && e.Mode.IsRegular():
			seg.Size = e.Size
			s.addLocked(sh, seg)
		case isHorizon:
			if sh.stored.Exists() {
				sh.garbage = append(sh.garbage, sh.stored.path(shard))
			}
			sh.stored = horizon
			sh.horizon = sh.horizon.merge(horizon)
		default:
			others = append(others, e)
		}
	}
	s.publishLocked()
	return others
}

// Begin gives a shard a horizon, unless it has one. Records up to deletedUntil may be missing from its log.
func (s *Store) Begin(shard int, deletedUntil int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sh := s.shards[shard]
	if sh.horizon.Exists() {
		return
	}
	sh.horizon = Horizon{Oldest: 1, Time: deletedUntil}
	_ = s.flushLocked(sh) // see Store
	s.publishLocked()
}

// Announce notes that a segment is about to leave the log. Unless Keep follows, readers find a gap.
func (s *Store) Announce(shard int, number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sh := s.shards[shard]
	if !sh.horizon.Exists() || number <= sh.horizon.Newest {
		return
	}
	sh.horizon.Previous = sh.horizon.Newest
	sh.horizon.Newest = number
	_ = s.flushLocked(sh) // see Store
	s.syncNames(shard)
}

// syncNames makes a link of the chain durable before the next step relies on it. An error must not keep the log from
// freeing space, and the log's own syncs of the directory report it.
func (s *Store) syncNames(shard int) { _ = s.fs.SyncDir(segfile.ShardDir(shard)) }

// Keep renames the file of an announced segment. If it returns false, the caller must delete the file.
func (s *Store) Keep(file string, seg Segment) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sh := s.shards[seg.Shard]
	i, hasNumber := sh.search(seg.Number)
	hasBothNames := hasNumber && sh.segments[i].Run == seg.Run
	if !sh.horizon.Exists() || hasBothNames {
		return false, nil
	}
	if i > 0 {
		seg.Previous = sh.segments[i-1].Number
	}
	if sh.horizon.Previous < seg.Number { // otherwise an error has delayed this segment
		seg.Previous = max(seg.Previous, sh.horizon.Previous)
	}
	seg.Path = seg.retainedPath()
	err := s.fs.Rename(file, seg.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		sh.garbage = append(sh.garbage, seg.Path) // the rename may have happened
		return false, fmt.Errorf("retain %s: %w", file, err)
	}
	s.syncNames(seg.Shard)
	s.addLocked(sh, seg)
	sh.endMissing = 0 // seg.Previous shows the gap from now on
	s.publishLocked()
	return true, nil
}

// Expire deletes the segments of a shard that the period no longer covers. It does no I/O if there are none.
func (s *Store) Expire(shard int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	sh := s.shards[shard]
	period := s.Period()
	for len(sh.segments) > 0 && s.ageOf(sh.segments[0]) >= period {
		s.deleteOldestLocked(sh)
	}
	if period == 0 {
		sh.horizon = Horizon{}
	}
	return s.flushLocked(sh)
}

func (s *Store) ageOf(seg keptSegment) time.Duration {
	return max(s.now().Sub(time.Unix(0, seg.Last)), time.Since(seg.seen))
}

// Erase deletes a shard's segments up to the last one with a record from before until. A zero until means all.
func (s *Store) Erase(shard int, until time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	sh := s.shards[shard]
	isErased := func(seg keptSegment) bool { return until.IsZero() || min(seg.First, seg.Last) < until.UnixNano() }
	for slices.ContainsFunc(sh.segments, isErased) {
		s.deleteOldestLocked(sh)
	}
	// Without the sync, a power cut could bring the files back.
	return errors.Join(s.flushLocked(sh), s.fs.SyncDir(segfile.ShardDir(shard)))
}

// Verify forgets the segments of a shard whose files another program has removed. The next call of Expire restores a
// missing horizon. Only the goroutine that calls Announce and Keep for the shard may call Verify.
func (s *Store) Verify(shard int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sh := s.shards[shard]
	if !sh.horizon.Exists() {
		return
	}
	entries, err := s.fs.ReadDir(segfile.ShardDir(shard))
	if err != nil {
		return // a failed read proves nothing
	}
	present := map[uint64]bool{}
	hasHorizon := false
	for _, e := range entries {
		if seg, ok := parseSegment(shard, e.Name); ok {
			present[seg.Number] = true
		}
		hasHorizon = hasHorizon || e.Name == path.Base(sh.stored.path(shard))
	}
	if !hasHorizon {
		sh.stored = Horizon{}
	}
	var kept []keptSegment
	for _, seg := range sh.segments {
		if present[seg.Number] {
			kept = append(kept, seg)
			continue
		}
		s.bytes -= seg.Size
		s.Lost(seg.Segment, true)
	}
	sh.segments = kept
	lacksNewest := sh.horizon.Newest >= sh.horizon.Oldest && !present[sh.horizon.Newest]
	if lacksNewest && sh.endMissing == 0 {
		sh.endMissing = s.now().UnixNano()
	}
	s.publishLocked()
}

// Trim deletes the oldest segments of any shard, until the others take at most limit bytes.
func (s *Store) Trim(limit int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.bytes > max(limit, 0) {
		var oldest *shardFiles
		for _, sh := range s.shards {
			if len(sh.segments) > 0 && (oldest == nil || sh.segments[0].Last < oldest.segments[0].Last) {
				oldest = sh
			}
		}
		if seg := oldest.segments[0]; s.ageOf(seg) < s.Period() {
			s.Lost(seg.Segment, false)
		}
		s.deleteOldestLocked(oldest)
	}
}

// Free deletes at least n bytes of the oldest segments, or all of them. It reports whether there were any.
func (s *Store) Free(n int64) bool {
	held := s.Summary().Bytes
	s.Trim(held - n)
	return held > 0
}

func (sh *shardFiles) search(number uint64) (int, bool) {
	return slices.BinarySearchFunc(sh.segments, number, func(s keptSegment, n uint64) int {
		return cmp.Compare(s.Number, n)
	})
}

func (s *Store) addLocked(sh *shardFiles, seg Segment) {
	i, _ := sh.search(seg.Number)
	sh.segments = slices.Insert(sh.segments, i, keptSegment{seg, time.Now()})
	s.bytes += seg.Size
}

func (s *Store) deleteOldestLocked(sh *shardFiles) {
	seg := sh.segments[0]
	sh.segments = sh.segments[1:]
	if sh.horizon.Exists() {
		// A time from a clock that ran ahead would make every later range look incomplete.
		last := min(max(seg.First, seg.Last), s.now().UnixNano())
		sh.horizon = sh.horizon.merge(Horizon{Oldest: seg.Number + 1, Time: last})
		s.advanceHorizonLocked(sh)
	}
	sh.garbage = append(sh.garbage, seg.Path)
	_ = s.flushLocked(sh) // see Store
	s.bytes -= seg.Size
	s.publishLocked()
}

// advanceHorizonLocked tries to store the horizon ahead of a deletion, so that a kill between the two leaves no gap. On
// a full disk, that may work only after the deletion, when flushLocked repeats it.
func (s *Store) advanceHorizonLocked(sh *shardFiles) {
	mayBeGarbage := slices.Contains(sh.garbage, sh.horizon.path(sh.number))
	if !sh.stored.Exists() || sh.stored == sh.horizon || mayBeGarbage {
		return
	}
	if s.fs.Rename(sh.stored.path(sh.number), sh.horizon.path(sh.number)) == nil {
		sh.stored = sh.horizon
	}
}

// flushLocked makes the directory agree with sh.
func (s *Store) flushLocked(sh *shardFiles) (err error) {
	var left []string
	for _, name := range sh.garbage {
		if failed := vfs.RemoveAny(s.fs, name); failed != nil {
			left = append(left, name)
			err = fmt.Errorf("delete a retained segment: %w", failed)
		}
	}
	sh.garbage = left
	if sh.stored == sh.horizon {
		return err
	}
	if failed := s.moveHorizon(sh.number, sh.stored, sh.horizon); failed != nil {
		return fmt.Errorf("store the retention horizon: %w", failed)
	}
	sh.stored = sh.horizon
	return err
}

func (s *Store) moveHorizon(shard int, from, to Horizon) error {
	if from.Exists() {
		if to.Exists() && s.fs.Rename(from.path(shard), to.path(shard)) == nil {
			return nil
		}
		// Without a horizon, readers claim less than with an outdated one.
		if err := vfs.RemoveAny(s.fs, from.path(shard)); err != nil || !to.Exists() {
			return err
		}
	}
	file, err := s.fs.Create(to.path(shard))
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return file.Close()
}

func (s *Store) publishLocked() {
	sum := Summary{Bytes: s.bytes}
	for _, sh := range s.shards {
		sum.Horizon = max(sum.Horizon, sh.horizon.Time, sh.lastGap())
		if len(sh.segments) > 0 && (sum.Oldest == 0 || sh.segments[0].First < sum.Oldest) {
			sum.Oldest = sh.segments[0].First
		}
	}
	s.summary.Store(&sum)
}

// lastGap returns a time after which no missing segment has a record, or 0 if none is missing.
func (sh *shardFiles) lastGap() int64 {
	end := sh.endMissing
	before := uint64(0)
	for _, seg := range sh.segments {
		followsGap := seg.Previous >= sh.horizon.Oldest && seg.Previous > before
		if followsGap {
			end = max(end, seg.First)
		}
		before = seg.Number
	}
	return end
}

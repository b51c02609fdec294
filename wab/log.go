package wab

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/userdir"
	"github.com/weir-agent/weir/wab/internal/faults"
	"github.com/weir-agent/weir/wab/internal/folder"
	"github.com/weir-agent/weir/wab/internal/progress"
	"github.com/weir-agent/weir/wab/vfs"
)

// Log is an open data directory. It is safe for concurrent use.
type Log struct {
	fs     vfs.FS
	opts   Options // as given; limits has the sizes that apply
	limits limits
	folder *folder.Folder // holds the lock on fs
	run    uint64         // random for each Open; part of every new segment's name
	// skipped holds the addresses of segments that an earlier run could read only in part.
	skipped map[string]bool
	shards  []*Shard
	// writers has the progress that is on stable storage, and progress saves it apart from the segments.
	writers  *progress.Table
	progress *progress.Store
	ownFS    io.Closer // set if Open created fs
	retained *retained.Store
	erasures atomic.Int32 // calls of Erase in progress; no file is reused meanwhile

	used atomic.Int64 // record bytes in all listed segments
}

// maxCheckPause is the longest interval between checks of the data directory.
const maxCheckPause = 5 * time.Second

// Open opens or creates a log in dir, which must exist. Options.FS, if set, is used instead. It
// locks the directory before changing anything, and returns vfs.ErrLocked if another process holds
// the lock. Damage does not prevent opening; it is reported through Observer and Stats. A segment
// in a newer format is refused with segment.ErrVersion.
func Open(dir string, opts Options) (*Log, error) {
	opts, err := opts.fill()
	if err != nil {
		return nil, err
	}
	l := &Log{fs: opts.FS, opts: opts}
	if l.fs == nil {
		d, err := userdir.OpenPrivate(dir)
		if err != nil {
			return nil, fmt.Errorf("wab: open %s: %w", dir, err)
		}
		l.fs, l.ownFS = d, d
	}
	if err := l.open(); err != nil {
		return nil, errors.Join(err, l.release())
	}
	return l, nil
}

func (l *Log) open() error {
	var err error
	l.retained = retained.NewStore(l.fs, l.opts.Now)
	l.retained.Lost = l.retainedLost
	l.SetRetention(l.opts.Retention)
	if l.folder, err = folder.Lock(reclaimableFS{l.fs, l.retained}, l.opts.RetryInterval); err != nil {
		return err
	}
	free, _, err := l.fs.Space()
	if err != nil {
		return fmt.Errorf("wab: free space: %w", err)
	}
	held, err := l.folder.SegmentBytes()
	if err != nil {
		return err
	}
	l.limits.space = free + held + max(l.opts.OtherBytes, 0)
	l.folder.MinFree = l.opts.MinFreeBytes
	if err := l.SetLimits(l.opts.MaxBytes, l.opts.MinFreeBytes); err != nil {
		return err
	}
	if err := l.folder.Identify(l.opts.Rand); err != nil {
		return err
	}
	if l.run, err = folder.RandomID(l.opts.Rand); err != nil {
		return err
	}
	if err := vfs.MkdirDurable(l.fs, quarantine.Dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	entries, err := l.folder.List(".")
	if err != nil {
		return err
	}
	if err := l.readReports(); err != nil {
		return err
	}
	on := l.opts.Shards
	for _, e := range entries {
		if n, ok := segfile.ParseShardDir(e.Name); ok && e.Mode.IsDir() {
			on = max(on, n+1)
		}
	}
	for n := range on {
		s, err := l.openShard(n)
		if err != nil {
			return err
		}
		l.shards = append(l.shards, s)
	}
	l.trimRetained(0) // the rest of the startup may need space
	l.writers = progress.NewTable(l.opts.MaxWriters, l.opts.WriterIdleTime)
	l.progress = progress.NewStore(l.fs, l.writers)
	if err := l.loadProgress(entries); err != nil {
		return err
	}
	for _, s := range l.shards {
		s.housekeeper.cursor.saveLineage()
		s.housekeeper.sealUnproved()
	}
	if err := l.folder.SyncDirs(".", quarantine.Dir); err != nil {
		return err
	}
	for _, s := range l.shards {
		s.start()
	}
	return nil
}

// readReports loads skipped from the quarantine reports.
func (l *Log) readReports() error {
	var reports []quarantine.Report
	err := l.folder.Retry(func() (err error) {
		reports, err = quarantine.List(l.fs)
		return segfile.ReadFailed(err)
	})
	if err != nil {
		return err
	}
	l.skipped = map[string]bool{}
	for _, r := range reports {
		if r.Unreadable {
			l.skipped[r.Segment] = true
		}
	}
	return nil
}

func (l *Log) openShard(n int) (*Shard, error) {
	s := newShard(l, n)
	s.faults = faults.List{Now: s.now, Wake: func() { signal(s.wakeHousekeeper) }}
	if f := l.opts.Observer.Failed; f != nil {
		s.faults.Failed = func(step string, err error) { f(n, step, err) }
	}
	if f := l.opts.Observer.Recovered; f != nil {
		s.faults.Recovered = func(step string) { f(n, step) }
	}
	err := vfs.MkdirDurable(l.fs, s.dir)
	fresh := err == nil
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if err := s.housekeeper.loader.load(fresh); err != nil {
		return nil, err
	}
	if l.opts.Attest {
		s.housekeeper.evidence = s.housekeeper.newEvidence()
	}
	return s, l.folder.SyncDirs(s.dir)
}

// Shards returns all shards, the writable ones first. On the others, Append returns ErrClosed.
func (l *Log) Shards() []*Shard { return l.shards }

// Writable returns the shards that accept appends. There is at least one.
func (l *Log) Writable() []*Shard { return l.shards[:l.opts.Shards] }

// Instance returns the id of the data directory.
func (l *Log) Instance() uint64 { return l.folder.Instance }

// Run returns the id of this opening of the log. The names of its new segments contain it.
func (l *Log) Run() uint64 { return l.run }

// Close completes pending appends, syncs, saves the cursors and releases the lock. It is
// idempotent.
func (l *Log) Close() error {
	var errs []error
	for _, s := range l.shards {
		errs = append(errs, s.close())
	}
	return errors.Join(append(errs, l.release())...)
}

func (l *Log) release() error {
	var errs []error
	if l.folder != nil {
		errs = append(errs, l.folder.Unlock())
	}
	if l.ownFS != nil {
		errs = append(errs, l.ownFS.Close())
	}
	l.ownFS = nil
	return errors.Join(errs...)
}

// checkFolder checks that the data directory is still in place, is locked and has free space.
func (l *Log) checkFolder() {
	if checked, err := l.folder.Check(); !checked {
		return
	} else if err != nil {
		l.shards[0].faults.Record("lock", err)
		return
	}
	l.shards[0].faults.Clear("lock")
}

// diskBytes returns the size of all segment files, including prepared and spare ones.
func (l *Log) diskBytes() (sum int64) {
	for _, s := range l.shards {
		s.mu.Lock()
		sum += s.segs.bytes() + segmentList(s.preparer.spare).bytes()
		if s.preparer.next != nil {
			sum += s.preparer.next.size
		}
		s.mu.Unlock()
	}
	return sum
}

// UsedBytes returns the bytes that count against MaxBytes.
func (l *Log) UsedBytes() int64 { return l.used.Load() }

// MaxBytes returns the effective size limit.
func (l *Log) MaxBytes() int64 { return l.limits.maxBytes.Load() }

// LowSpace reports whether appends are refused because there is too little free space.
func (l *Log) LowSpace() bool { return l.folder.LowSpace() }

// Package wabstore stores a broker's queue in a wab log, so that its messages, attempts,
// settlements and known ids survive a process crash or power loss.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// Every change is a record. Messages and attempts reach Options.Durability before Append returns. A
// step with only settlements is Buffered, since losing one merely causes a redelivery that is
// marked as such.
//
// The messages stay in the log, and memory holds an index of them. The log's cursor marks the newest
// checkpoint of that index. Where the log is over twice the size of its live data, that is copied to its
// end, so that one old message cannot pin the log forever.
package wabstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/userdir"
	"github.com/weir-agent/weir/internal/system/durabledir"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/internal/backlog"
	"github.com/weir-agent/weir/weida/wire"
)

const (
	defaultSlack = 64 << 20 // bytes
	// minSegments mirrors wab's limit on the segment size.
	minSegments = 8
	// idBytes is the most that an id takes in a checkpoint.
	idBytes = 40
)

// ErrFormat means that a record is intact but not in a format that this version knows.
var ErrFormat = backlog.ErrFormat

// ErrFull means that the log cannot accept another message until some are settled. The remaining
// space is reserved for compaction, without which the log could never shrink.
var ErrFull = errors.New("wabstore: the queue's log is full")

// Options configures a store. The zero value is usable.
type Options struct {
	// Log configures the log. Shards is always 1. Messages are refused a few segments before
	// MaxBytes or MinFreeBytes is reached.
	Log wab.Options
	// Durability applies to messages and attempts. The default, record.Durable, gives
	// Stored(Flushed); record.Buffered gives Stored(Written).
	Durability record.Durability
	// Window is the number of ids to keep; default 65536, negative for none. It should match the
	// queue's Window. Ids get at most an eighth of the log.
	Window int
	// SlackBytes is how far the log may grow beyond twice the live data; default 64 MiB. At least
	// two segments are always allowed.
	SlackBytes int64
}

// Store is a durable broker.PagedStore. It is not safe for concurrent use.
type Store struct {
	opts    Options
	log     *wab.Log
	disk    vfs.FS
	ownDisk io.Closer // nil if disk is Options.Log.FS
	segment int64     // approximate segment size
	records *shardLog
	backlog *backlog.Backlog
	loaded  bool
}

var _ broker.PagedStore = (*Store)(nil)

// Open opens or creates a queue's log in dir, whose parent must exist. It returns errors from
// wab.Open unchanged.
func Open(dir string, opts Options) (*Store, error) {
	opts.Log.Shards = 1
	if opts.Durability == 0 {
		opts.Durability = record.Durable
	}
	if opts.Durability != record.Durable && opts.Durability != record.Buffered {
		return nil, fmt.Errorf("wabstore: unknown durability %v", opts.Durability)
	}
	if opts.Window == 0 {
		opts.Window = broker.DefaultWindow
	}
	opts.Window = max(opts.Window, 0)
	if opts.SlackBytes == 0 {
		opts.SlackBytes = defaultSlack
	}
	if opts.Log.FS == nil {
		if err := durabledir.Mkdir(dir); err != nil {
			return nil, fmt.Errorf("wabstore: %w", err)
		}
	}
	damages := &damageList{torn: map[string]bool{}}
	opts.Log.Observer = damages.observe(opts.Log.Observer)
	log, err := wab.Open(dir, opts.Log)
	if err != nil {
		return nil, err
	}
	s := &Store{opts: opts, log: log, disk: opts.Log.FS}
	if s.disk == nil {
		d, err := userdir.OpenPrivate(dir)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("wabstore: %w", err), log.Close())
		}
		s.disk, s.ownDisk = d, d
	}
	reports, _ := quarantine.List(s.disk) // without them, the count of lost messages can only be too high
	damages.recall(reports)
	s.segment = cmp.Or(opts.Log.SegmentBytes, wab.Defaults().SegmentBytes)
	s.segment = max(wab.MinSegmentBytes, min(s.segment, log.MaxBytes()/minSegments))
	s.records = &shardLog{shard: log.Writable()[0], confirm: opts.Durability}
	s.backlog = backlog.New(s.records, backlog.Options{
		Window:     int(min(int64(opts.Window), log.MaxBytes()/minSegments/idBytes)),
		SlackBytes: max(opts.SlackBytes, 2*s.segment), AppendBytes: groupCost + syncCost,
		Damages: damages.get,
	})
	return s, nil
}

// Level returns Stored.
func (*Store) Level() wire.Level { return wire.LevelStored }

// Flushed reports whether Stored means Stored(Flushed) here.
func (s *Store) WaitFlushed() bool { return s.opts.Durability == record.Durable }

// Close saves the index and closes the log.
func (s *Store) Close() (err error) {
	if s.loaded {
		_ = s.backlog.Save() // without it, the next start reads more
	}
	s.loaded = false
	s.backlog.Close()
	s.records.closeReaders(nil)
	if s.ownDisk != nil {
		err, s.ownDisk = s.ownDisk.Close(), nil
	}
	return errors.Join(err, s.log.Close())
}

// Resume implements broker.PagedStore. It fails on persistent read errors, and with ErrFormat on records
// from a newer version.
//
// After a process crash, the newest records may not be on stable storage, so it is not safe to confirm
// duplicates against them. Resume therefore rewrites and syncs them. If that fails, it forgets their ids,
// so duplicates are stored again.
func (s *Store) Resume() (broker.Backlog, error) {
	if _, err := s.resume(); err != nil {
		return nil, err
	}
	return s.backlog, nil
}

func (s *Store) resume() (proven bool, err error) {
	start, marks := s.records.shard.Cursor()
	if len(marks) > 0 {
		s.records.marks = marks[:1]
	} else {
		marks = []wab.Position{{}}
	}
	if err := s.backlog.Load(backlog.Pos(start), backlog.Pos(marks[0])); err != nil {
		return false, err
	}
	s.loaded, proven = true, s.backlog.Prove(s.room().spare())
	_ = s.backlog.Save() // Append and Close try again
	return proven, nil
}

// Load is like Resume, but reads all messages into memory. If it cannot rewrite the newest ones, it
// returns the messages without ids.
func (s *Store) Load() (broker.State, error) {
	proven, err := s.resume()
	if err != nil {
		return broker.State{}, err
	}
	st, err := s.backlog.State()
	for _, m := range st.Messages {
		if !proven {
			m.Message.ID, m.Message.Known = broker.ID{}, broker.ID{}
		}
	}
	return st, err
}

// Append implements broker.Store. Each error is ErrFull or comes from wab.
func (s *Store) Append(ops []broker.Op) []error {
	room := s.room()
	errs := s.backlog.Append(ops, room.take)
	if s.loaded { // otherwise the index lacks what the log held before
		s.backlog.Compact(room.tight())
	}
	return errs
}

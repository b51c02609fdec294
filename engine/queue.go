package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/wab/vfs"
)

// ErrQueueDir is wrapped by the errors about the directory of a DLQ.
var ErrQueueDir = errors.New("dead letters")

// Queue is the DLQ of the sink with that name.
type Queue struct {
	Name    string
	Letters *deadletter.Store
}

// deliveryOf returns nil for a removed sink.
func (e *Engine) deliveryOf(sink string) *Delivery {
	for _, d := range e.Deliveries {
		if d.Name == sink {
			return d
		}
	}
	return nil
}

// accountOf returns nil for a removed sink that has no cursor.
func (e *Engine) accountOf(sink string) *account.Account {
	for _, r := range e.Removed {
		if r.Name == sink {
			return r.account.Load()
		}
	}
	return e.deliveryOf(sink).account
}

// Queues returns the DLQs of all sinks, including the removed ones.
func (e *Engine) Queues() (all []Queue) {
	for _, r := range e.Removed {
		all = append(all, r.Queue)
	}
	for _, d := range e.Deliveries {
		all = append(all, d.Queue)
	}
	return all
}

func (e *Engine) openQueue(sink string) (Queue, error) {
	dir := datadir.DeadLetterDir(sink)
	if err := e.makeQueueDir(dir); err != nil {
		return Queue{}, fmt.Errorf("%w: %w", ErrQueueDir, err)
	}
	o := deadletter.Options{MaxBytes: e.opts.QueueBytes, Codec: e.opts.WAL.Codec, Rand: e.opts.WAL.Rand}
	o.Thresholds = e.opts.Thresholds
	letters, err := deadletter.Open(subdir{e.data, dir}, o)
	if err != nil {
		return Queue{}, err
	}
	q := Queue{Name: sink, Letters: letters}
	e.noteMissingKeys(q)
	return q, nil
}

func (e *Engine) makeQueueDir(dir string) error {
	err := vfs.MkdirDurable(e.data, dir)
	if errors.Is(err, fs.ErrExist) { // opening the WAL has synced its name
		err = nil
	}
	if err != nil || e.opts.Path == "" {
		return err
	}
	private, err := vfs.OpenPrivate(filepath.Join(e.opts.Path, dir))
	if err != nil {
		return err
	}
	return private.Close()
}

// subdir is a directory of a file system, as a file system.
type subdir struct {
	vfs.FS
	dir string
}

func (s subdir) of(name string) string                    { return path.Join(s.dir, name) }
func (s subdir) Open(name string) (vfs.File, error)       { return s.FS.Open(s.of(name)) }
func (s subdir) OpenRead(name string) (vfs.File, error)   { return s.FS.OpenRead(s.of(name)) }
func (s subdir) Mkdir(name string) error                  { return s.FS.Mkdir(s.of(name)) }
func (s subdir) Rename(from, to string) error             { return s.FS.Rename(s.of(from), s.of(to)) }
func (s subdir) Remove(name string) error                 { return s.FS.Remove(s.of(name)) }
func (s subdir) ReadDir(name string) ([]vfs.Entry, error) { return s.FS.ReadDir(s.of(name)) }
func (s subdir) SyncDir(name string) error                { return s.FS.SyncDir(s.of(name)) }
func (s subdir) Lock(name string) (vfs.Lock, error)       { return s.FS.Lock(s.of(name)) }

// Create makes the directory again if it was removed, because a DLQ that can store nothing stops its sink. The lock on
// the WAL still keeps other engines out.
func (s subdir) Create(name string) (vfs.File, error) {
	file, err := s.FS.Create(s.of(name))
	if !errors.Is(err, fs.ErrNotExist) {
		return file, err
	}
	if err := vfs.MkdirDurable(s.FS, s.dir); err != nil {
		_ = s.FS.Remove(s.dir) // its name may not be durable, so the next call must begin again
		return nil, err
	}
	return s.FS.Create(s.of(name))
}

// Package fanout lets several consumers deliver the records of a log, each at its own pace. Every
// consumer gets every record of the sources that it takes.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// Each consumer has its own cursor in each shard, stored in cursor.NAME next to the log's cursor
// file. The log's cursor follows the slowest consumer, so a segment is removed once all consumers
// have finished it. Like the log's cursor file, a consumer's file is only a hint. Open picks the
// starting position as follows:
//
//	consumer's file                   starting position
//	intact                            the stored position or the log's cursor, whichever is later
//	intact, but without a source      the log's cursor for that source, and as above for the others
//	missing, damaged or unreadable    the log's cursor: records may repeat, but none is skipped
//	name not in Options.Names         none: the file is removed and reported
//
// A new or renamed consumer therefore gets every record that is still pending for any other
// consumer. The log's cursor is never ahead of a consumer's in-memory cursor, and the log numbers
// new segments above every consumer's stored position. So a stored position cannot be past a record
// that its consumer takes and has not received.
//
// Releases up to 5388857 stored no sources. Such a file is taken to have the consumer's present
// ones, unless a consumer with a backlog is removed at the same time: then it counts as missing.
package fanout

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/cursorplan"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// storeInterval is the minimum time between background writes of the cursors.
const storeInterval = 500 * time.Millisecond

// filePrefix is the name prefix of the consumers' cursor files in a shard directory.
const filePrefix = "cursor."

// Options configures a Group.
type Options struct {
	// FS is the data directory of Log.
	FS  vfs.FS
	Log *wab.Log
	// Names lists the consumers. Each name becomes part of a file name.
	Names []string
	// Sources holds the sources that each consumer takes, by name; default all. It must agree with the
	// consumer's drain.Options.SourceSet.
	Sources map[string]record.SourceSet
	// Failed, if not nil, is called when a cursor cannot be read, stored or removed. No records are
	// lost, and failed stores are retried.
	Failed func(name string, shard int, err error)

	// Turns lets a simulation choose when the goroutine of a Group runs.
	Turns turn.Scheduler
}

// Group manages the consumers of a log. It is safe for concurrent use.
type Group struct {
	opts    Options
	shards  []*shard
	removed []Removed
	changed chan struct{} // capacity 1; signaled when a cursor moves
	stop    chan struct{} // closed when Close starts; only Close stores cursors after that
	closed  chan struct{} // closed just before the files are closed
	wg      sync.WaitGroup
}

// Removed describes a consumer from an earlier run that is no longer configured.
type Removed struct {
	Name    string
	Records int64 // records it never received
}

// Open loads each consumer's position in the log. Close the group before the log.
func Open(o Options) *Group {
	g := &Group{opts: o, changed: make(chan struct{}, 1), stop: make(chan struct{}), closed: make(chan struct{})}
	for _, log := range o.Log.Shards() {
		g.shards = append(g.shards, g.openShard(log))
	}
	g.signal() // store the sources
	o.Turns.Go(&g.wg, g.run)
	return g
}

func (g *Group) openShard(log *wab.Shard) *shard {
	s := &shard{log: log, number: log.Stats().Shard}
	entries, err := g.opts.FS.ReadDir(segfile.ShardDir(s.number))
	g.failed("", s.number, err)
	oldest, _ := log.Cursor()
	found := cursorplan.Shard{
		Oldest: oldest, Stored: map[string]cursorfile.State{},
		HasBacklog: func(from wab.Position) bool { return log.BacklogFrom(from).Records > 0 },
	}
	var removed []string
	for _, e := range entries {
		if name, ok := strings.CutPrefix(e.Name, filePrefix); ok && !slices.Contains(g.opts.Names, name) {
			removed = append(removed, name)
			found.Stored[name] = g.noteRemoved(s, name)
		}
	}
	sources := map[string]record.SourceSet{}
	for _, name := range g.opts.Names {
		c := &Consumer{group: g, shard: s, name: name, fileLock: make(chan struct{}, 1), file: g.file(s.number, name)}
		found.Stored[name], err = c.file.Load()
		g.failed(name, s.number, err)
		sources[name] = g.opts.Sources[name]
		s.consumers = append(s.consumers, c)
	}
	starts, inherits := found.Starts(sources)
	for _, c := range s.consumers {
		c.start(found.Stored[c.name], starts[c.name])
		if inherits && c.store() != nil {
			removed = nil // their files are the reason for c's position, so they stay until it is stored
		}
	}
	log.BeforeCursorSave(s.storeConsumers)
	for _, name := range removed {
		g.failed(name, s.number, vfs.RemoveAny(g.opts.FS, g.file(s.number, name).Name))
	}
	// After a kill, or without a removed consumer, the log's cursor may be behind them all. No
	// consumer may ever move again to say so, least of all if the log is full.
	if at, _ := log.Cursor(); len(s.consumers) > 0 && at.Before(s.lowestLocked()) {
		log.Confirm(s.lowestLocked(), nil)
	}
	return s
}

// file returns the cursor file of a consumer.
func (g *Group) file(shard int, name string) cursorfile.File {
	return cursorfile.New(g.opts.FS, segfile.ShardDir(shard)+"/"+filePrefix+name, g.opts.Log.Instance(), shard)
}

func (g *Group) failed(name string, shard int, err error) {
	if f := g.opts.Failed; f != nil && err != nil {
		f(name, shard, err)
	}
}

// noteRemoved adds a consumer that is no longer configured to Removed, and returns its cursor.
func (g *Group) noteRemoved(s *shard, name string) cursorfile.State {
	file := g.file(s.number, name)
	st, err := file.Load() // on failure, the whole backlog is counted
	next, _ := s.log.Cursor()
	if next.Before(st.Next) {
		next = st.Next
	}
	records := s.log.BacklogFrom(next).Records
	g.failed(name, s.number, errors.Join(err, file.Close()))
	i := slices.IndexFunc(g.removed, func(r Removed) bool { return r.Name == name })
	if i < 0 {
		i = len(g.removed)
		g.removed = append(g.removed, Removed{Name: name})
	}
	g.removed[i].Records += records
	return st
}

// Removed returns the consumers whose cursors Open removed.
func (g *Group) Removed() []Removed { return g.removed }

// Consumers returns the named consumer's view of each shard, in shard order.
func (g *Group) Consumers(name string) []*Consumer {
	i := slices.Index(g.opts.Names, name)
	all := make([]*Consumer, len(g.shards))
	for n, s := range g.shards {
		all[n] = s.consumers[i]
	}
	return all
}

// run stores changed cursors, at most once per storeInterval.
func (g *Group) run(own turn.Turn) {
	t := time.NewTimer(storeInterval)
	defer t.Stop()
	for own.Await(g.stop, g.changed, nil) {
		if g.store() != nil {
			g.signal()
		}
		t.Reset(storeInterval)
		if !own.Await(g.stop, nil, t.C) {
			return
		}
	}
}

func (g *Group) signal() {
	select {
	case g.changed <- struct{}{}:
	default:
	}
}

// store stores all changed cursors.
func (g *Group) store() error {
	var errs []error
	for _, s := range g.shards {
		for _, c := range s.consumers {
			errs = append(errs, c.store())
		}
	}
	return errors.Join(errs...)
}

// Close stores the cursors and closes their files. It must be called only once.
func (g *Group) Close() error {
	close(g.stop)
	g.wg.Wait()
	return errors.Join(g.store(), g.closeFiles())
}

func (g *Group) closeFiles() error {
	close(g.closed)
	var errs []error
	for _, s := range g.shards {
		for _, c := range s.consumers {
			c.fileLock <- struct{}{} // never released
			errs = append(errs, c.file.Close())
		}
	}
	return errors.Join(errs...)
}

// shard is a shard of the log with its consumers.
type shard struct {
	log       *wab.Shard
	number    int
	consumers []*Consumer

	mu sync.Mutex // guards every consumer's position
}

// storeConsumers keeps the log's stored cursor from passing that of a consumer with a note. After a crash, the
// consumer would go on from there, and its note would lack the records in between.
func (s *shard) storeConsumers() {
	for _, c := range s.consumers {
		if len(c.Note().Data) > 0 {
			_ = c.StoreCursor() // it reports its own failure, which must not keep the log from freeing space
		}
	}
}

// lowestLocked returns the position of the slowest consumer.
func (s *shard) lowestLocked() wab.Position {
	low := s.consumers[0].at.Next
	for _, c := range s.consumers[1:] {
		if c.at.Next.Before(low) {
			low = c.at.Next
		}
	}
	return low
}

// Package wabstore stores a broker's queue in a wab log, so that its messages, attempts,
// settlements and known ids survive a process crash or power loss.
//
// Every change is a record. Messages and attempts reach Options.Durability before Append returns. A
// step with only settlements is Buffered, since losing one merely causes a redelivery that is
// marked as such.
//
// Load rewrites and syncs all live data. After that, whenever the log exceeds twice the size of the
// live data, the oldest live messages are copied to its end, so that one old message cannot pin the
// log forever.
package wabstore

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/weir-agent/weir/internal/durabledir"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/journal"
	"github.com/weir-agent/weir/weida/wire"
)

const (
	chunkRecords = 1024    // limit per append to the log
	chunkBytes   = 2 << 20 // limit per append, unless a single record is larger
	loadRecords  = 1024
	loadBytes    = 8 << 20
	loadTries    = 16       // read errors after which Load fails
	moveBytes    = 1 << 20  // compaction budget per Append, or four times the appended bytes if larger
	defaultSlack = 64 << 20 // bytes

	// minSegments mirrors wab's limit on the segment size.
	minSegments = 8
)

// ErrFormat means that a record is intact but not in a format that this version knows.
var ErrFormat = journal.ErrFormat

// ErrFull means that the log cannot accept another message until some are settled. The remaining
// space is reserved for compaction, without which the log could never shrink.
var ErrFull = errors.New("wabstore: the queue's log is full")

// Options configures a store. The zero value is usable.
type Options struct {
	// Log configures the log. Shards is always 1. MaxBytes should be at least six times the queue's
	// byte limit.
	Log wab.Options
	// Durability applies to messages and attempts. The default, record.Durable, gives
	// Stored(Flushed); record.Buffered gives Stored(Written).
	Durability record.Durability
	// Window is the number of settled ids to keep; default 65536, negative for none. It should
	// match the queue's Window.
	Window int
	// SlackBytes is how far the log may grow beyond twice the live data; default 64 MiB. At least
	// two segments are always allowed.
	SlackBytes int64
}

// entry is a message or an id that the log must keep.
type entry struct {
	pos      wab.Position // at or before its record
	size     int64
	seq      broker.Seq
	attempts uint64
	message  *broker.Message // nil once settled
	id       broker.ID       // zero if absent or evicted from the window
}

func (e *entry) live() bool { return e.message != nil || e.id != broker.ID{} }

// Store is a durable broker.Store. It is not safe for concurrent use.
type Store struct {
	opts    Options
	log     *wab.Log
	shard   *wab.Shard
	order   []*entry // in log order
	bySeq   map[broker.Seq]*entry
	known   []*entry // settled, with an id, oldest first
	next    broker.Seq
	segment int64        // approximate segment size
	base    wab.Position // at or before the newest journal.Next record
	bytes   int64        // appended since Open
	live    int64        // total size of the live entries
}

var _ broker.Store = (*Store)(nil)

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
	log, err := wab.Open(dir, opts.Log)
	if err != nil {
		return nil, err
	}
	segment := cmp.Or(opts.Log.SegmentBytes, wab.Defaults().SegmentBytes)
	return &Store{
		opts: opts, log: log, segment: min(segment, log.MaxBytes()/minSegments),
		shard: log.Writable()[0], bySeq: map[broker.Seq]*entry{}, next: 1,
	}, nil
}

// Level returns Stored.
func (*Store) Level() wire.Level { return wire.LevelStored }

// Flushed reports whether Stored means Stored(Flushed) here.
func (s *Store) WaitFlushed() bool { return s.opts.Durability == record.Durable }

// Close closes the log.
func (s *Store) Close() error { return s.log.Close() }

// Load reads the log. It fails on persistent read errors, and with ErrFormat on records from a
// newer version.
//
// After a process crash, the data read may not be on stable storage yet, so it is not safe to
// confirm duplicates against it. Load therefore rewrites and syncs it first. If that fails, Load
// returns the messages without ids and no known ids, so duplicates are stored again.
func (s *Store) Load() (broker.State, error) {
	from, _ := s.shard.Cursor()
	f, err := s.read(from)
	if err != nil {
		return broker.State{}, err
	}
	s.next, s.base = f.Next(), from
	for _, known := range f.IDs(s.opts.Window) {
		e := s.track(&entry{pos: from, seq: known.Seq, id: known.ID})
		s.known = append(s.known, e)
	}
	messages := f.Messages()
	for _, m := range messages {
		s.track(&entry{pos: from, seq: m.Seq, attempts: m.Attempts, message: m.Message, id: m.Message.KnownID()})
	}
	st := broker.State{Messages: messages, Next: f.Next()}
	if err := s.move(len(s.order)); err != nil {
		for i, m := range st.Messages {
			withoutID := *m.Message
			withoutID.ID, withoutID.Known = broker.ID{}, broker.ID{}
			st.Messages[i].Message = &withoutID
		}
		return st, nil
	}
	for _, e := range s.known {
		st.IDs = append(st.IDs, e.id)
	}
	s.confirm()
	return st, nil
}

func (s *Store) read(from wab.Position) (*journal.Fold, error) {
	r := s.shard.NewReader(from)
	f := journal.NewFold()
	for tries := 0; ; {
		read, err := r.Next(nil, loadRecords, loadBytes, wab.Position{})
		for i := range read {
			if err := f.Record(read[i].Payload); err != nil {
				return nil, errors.Join(fmt.Errorf("%s, record %d: %w", read[i].Segment, read[i].Index, err),
					r.Close())
			}
		}
		if err != nil {
			if tries++; tries == loadTries {
				return nil, errors.Join(err, r.Close())
			}
			continue
		}
		if len(read) == 0 {
			return f, r.Close()
		}
	}
}

func (s *Store) track(e *entry) *entry {
	if e.message != nil {
		e.size = int64(broker.MessageCharge + len(e.message.Body))
	} else {
		e.size = int64(len(e.id))
	}
	s.order = append(s.order, e)
	s.bySeq[e.seq] = e
	s.live += e.size
	return e
}

// Append implements broker.Store. Each error is ErrFull or comes from wab.
func (s *Store) Append(ops []broker.Op) []error {
	var payloads [][]byte
	var errs []error
	fail := func(i int, err error) {
		if errs == nil {
			errs = make([]error, len(ops))
		}
		errs[i] = errors.Join(errs[i], err)
	}
	ends := make([]int, len(ops)) // end of each op in payloads
	tier := record.Buffered
	freeBytes := s.freeBytes()
	for i, op := range ops {
		switch op.Kind {
		case broker.OpAdmit:
			if freeBytes -= int64(broker.MessageCharge + len(op.Message.Body)); freeBytes < 0 {
				fail(i, ErrFull)
				break
			}
			payloads = journal.AppendOp(payloads, op)
			tier = s.opts.Durability
		case broker.OpAttempt:
			payloads = journal.AppendOp(payloads, op)
			tier = s.opts.Durability
		case broker.OpSettle:
			payloads = journal.AppendOp(payloads, op)
		}
		ends[i] = len(payloads)
	}
	pos, before := s.shard.Stats().Appended, s.bytes
	results := s.write(tier, payloads)
	begin := 0
	for i, op := range ops {
		if err := errors.Join(results[begin:ends[i]]...); err != nil {
			fail(i, err)
		}
		begin = ends[i]
		var err error
		if errs != nil {
			err = errs[i]
		}
		s.apply(op, pos, err)
	}
	s.compact(s.bytes - before)
	return errs
}

// apply updates the entries. A settlement counts even if it failed to store, since the message is
// no longer needed.
func (s *Store) apply(op broker.Op, pos wab.Position, err error) {
	s.next = max(s.next, op.Seq+1)
	e := s.bySeq[op.Seq]
	switch {
	case op.Kind == broker.OpAdmit && err == nil:
		s.track(&entry{pos: pos, seq: op.Seq, message: op.Message, id: op.Message.KnownID()})
	case op.Kind == broker.OpAttempt && e != nil:
		e.attempts = max(e.attempts, op.Attempt)
	case op.Kind == broker.OpSettle && e != nil && e.message != nil:
		s.live -= e.size
		e.message, e.size = nil, 0
		if e.id == (broker.ID{}) || s.opts.Window == 0 {
			e.id = broker.ID{}
			delete(s.bySeq, e.seq)
			return
		}
		e.size = int64(len(e.id))
		s.live += e.size
		s.known = append(s.known, e)
		if len(s.known) > s.opts.Window {
			oldest := s.known[0]
			s.known = s.known[1:]
			s.live -= oldest.size
			oldest.id, oldest.size = broker.ID{}, 0
			delete(s.bySeq, oldest.seq)
		}
	}
}

// write appends payloads in chunks and returns an error or nil for each.
func (s *Store) write(tier record.Durability, payloads [][]byte) []error {
	errs := make([]error, 0, len(payloads))
	for len(payloads) > 0 {
		n, bytes := 0, 0
		for n < len(payloads) && n < chunkRecords && (n == 0 || bytes+len(payloads[n]) <= chunkBytes) {
			bytes += len(payloads[n])
			n++
		}
		ticket, err := s.shard.Append(tier, payloads[:n]...)
		if err == nil {
			_ = ticket.Wait() // errors are read per record below
		}
		for i := range n {
			if err != nil {
				errs = append(errs, err)
			} else {
				errs = append(errs, ticket.Err(i))
			}
		}
		s.bytes += int64(bytes)
		payloads = payloads[n:]
	}
	return errs
}

package receive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"sync"

	"github.com/weir-agent/weir/sinks/filesink"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// store is the file and the set of keys in it.
type store struct {
	name string
	lock io.Closer
	file vfs.File
	size int64         // file size; owned by the writer
	wake chan struct{} // capacity 1
	done chan struct{} // closed when the writer is done

	mu      sync.Mutex
	stored  map[record.ID]struct{} // keys on stable storage
	pending map[record.ID]*group   // keys that a group will store
	next    *group                 // the group being filled
	counts  Stats
	failed  error // sticky: after a failure the file's contents are unknown
	closing bool
}

// group is a set of records that share one write and one sync.
type group struct {
	lines   []byte
	keys    []record.ID
	records int64
	done    chan struct{}
	err     error // valid after done
}

func newGroup() *group { return &group{done: make(chan struct{})} }

var errClosed = errors.New("receive: the endpoint is closed")

func openStore(dir vfs.FS, name string) (*store, error) {
	lock, err := dir.Lock(name + ".lock")
	if err != nil {
		return nil, fmt.Errorf("receive: lock %s: %w", name, err)
	}
	s := &store{
		name: name, lock: lock, wake: make(chan struct{}, 1), done: make(chan struct{}),
		stored: map[record.ID]struct{}{}, pending: map[record.ID]*group{}, next: newGroup(),
	}
	if err := s.open(dir); err != nil {
		return nil, errors.Join(fmt.Errorf("receive: open %s: %w", name, err), lock.Close())
	}
	go s.write()
	return s, nil
}

func (s *store) open(dir vfs.FS) error {
	f, err := dir.Open(s.name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = dir.Create(s.name)
	}
	if err != nil {
		return err
	}
	s.file = f
	if err = s.readBack(); err == nil {
		err = errors.Join(f.SyncData(), dir.SyncDir("."))
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	return nil
}

// add stores the new records in p, and returns when all of p is on stable storage.
func (s *store) add(ctx context.Context, p push) error {
	groups, err := s.enqueue(p)
	if err != nil {
		return err
	}
	for _, g := range groups {
		select {
		case <-g.done:
			if g.err != nil {
				return g.err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// enqueue adds the new records in p to the next group. It returns the groups that must be synced
// before all of p is durable.
func (s *store) enqueue(p push) ([]*group, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed != nil {
		return nil, s.failed
	}
	if s.closing {
		return nil, errClosed
	}
	fresh, wait := s.claimLocked(p)
	s.counts.Received += int64(len(p.items))
	s.counts.Repeats += int64(len(p.items) - len(fresh))
	of := 0
	if p.whole {
		of = len(fresh)
	}
	g := s.next
	for i := range fresh {
		g.lines = appendLine(g.lines, &fresh[i], i+1, of)
		g.records++
	}
	if len(fresh) > 0 {
		wait = appendNew(wait, g)
		select {
		case s.wake <- struct{}{}:
		default: // a wakeup is already pending
		}
	}
	return wait, nil
}

// claimLocked returns the records of p that are new, and marks them as pending in the next group. It also
// returns the groups that are about to store the others.
func (s *store) claimLocked(p push) (fresh []item, wait []*group) {
	if p.whole && p.items[0].keyed {
		if known, earlier := s.knownLocked(p.items[0].key); known {
			return nil, appendNew(nil, earlier)
		}
	}
	for _, it := range p.items {
		own, hasOwn := it.key, it.keyed
		if p.whole {
			own, hasOwn = it.id, it.id != record.ID{}
		}
		if hasOwn {
			if known, earlier := s.knownLocked(own); known {
				wait = appendNew(wait, earlier)
				continue
			}
			s.markPendingLocked(own)
		}
		fresh = append(fresh, it)
	}
	if p.whole && len(fresh) > 0 && fresh[0].keyed {
		s.markPendingLocked(fresh[0].key)
	}
	return fresh, wait
}

func (s *store) markPendingLocked(key record.ID) {
	s.pending[key] = s.next
	s.next.keys = append(s.next.keys, key)
}

// knownLocked reports whether key is stored or pending. If it is pending, its group is returned
// too.
func (s *store) knownLocked(key record.ID) (bool, *group) {
	if g, ok := s.pending[key]; ok {
		return true, g
	}
	_, ok := s.stored[key]
	return ok, nil
}

// appendNew appends g unless it is nil or already the last element.
func appendNew(list []*group, g *group) []*group {
	if g == nil || len(list) > 0 && list[len(list)-1] == g {
		return list
	}
	return append(list, g)
}

// The fixed parts of a line. readBack relies on "key", "line", "of" and "id" coming first, in this order,
// and fitting in maxPrefixBytes.
const (
	keyMember  = `{"key":"`
	lineMember = `,"line":`
	ofMember   = `,"of":`
	idMember   = `,"id":"`
)

// appendLine appends one record. of is the number of records that share its key, or 0 if the key is
// not shared.
func appendLine(dst []byte, it *item, line, of int) []byte {
	if !it.keyed {
		dst = append(dst, '{')
	} else {
		dst = it.key.AppendText(append(dst, keyMember...))
		dst = append(dst, '"')
		if of > 0 {
			dst = strconv.AppendInt(append(dst, lineMember...), int64(line), 10)
			dst = strconv.AppendInt(append(dst, ofMember...), int64(of), 10)
		}
		if it.id != (record.ID{}) {
			dst = it.id.AppendText(append(dst, idMember...))
			dst = append(dst, '"')
		}
		dst = append(dst, ',')
	}
	dst = filesink.AppendPayload(dst, it.payload, false)
	return append(dst, "}\n"...)
}

// write runs the writer, the only goroutine that touches the file.
func (s *store) write() {
	defer close(s.done)
	spare := newGroup()
	for range s.wake {
		s.mu.Lock()
		g := s.next
		if len(g.lines) == 0 {
			closing := s.closing
			s.mu.Unlock()
			if closing {
				return
			}
			continue
		}
		s.next = spare
		s.mu.Unlock()

		g.err = s.writeGroup(g)
		s.settle(g)
		close(g.done)
		spare = newGroup()
		spare.lines = g.lines[:0]
		if cap(g.lines) > maxPooledBytes {
			spare.lines = nil
		}
	}
}

func (s *store) writeGroup(g *group) error {
	s.mu.Lock()
	failed := s.failed
	s.mu.Unlock()
	if failed != nil {
		return failed
	}
	if _, err := s.file.WriteAt(g.lines, s.size); err != nil {
		return fmt.Errorf("receive: write %s: %w", s.name, err)
	}
	if err := s.file.SyncData(); err != nil {
		return fmt.Errorf("receive: sync %s: %w", s.name, err)
	}
	s.size += int64(len(g.lines))
	return nil
}

// settle marks the group's keys as stored or, if the group failed, forgets them.
func (s *store) settle(g *group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range g.keys {
		delete(s.pending, key)
		if g.err == nil {
			s.stored[key] = struct{}{}
		}
	}
	if g.err == nil {
		s.counts.Stored += g.records
	} else if s.failed == nil {
		s.failed = g.err
	}
	if s.closing { // wake the writer again so that it can exit
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

func (s *store) stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts
}

func (s *store) close() error {
	s.mu.Lock()
	first := !s.closing
	s.closing = true
	s.mu.Unlock()
	if !first {
		<-s.done
		return nil
	}
	select {
	case s.wake <- struct{}{}:
	default:
	}
	<-s.done
	return errors.Join(s.file.Close(), s.lock.Close())
}

package wab

import (
	"context"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// Reader reads a shard's committed records in order. It is not safe for concurrent use.
type Reader = segfile.Reader

// readable adapts a Shard for segfile.Reader.
type readable struct{ s *Shard }

// From returns the first segment at or after pos, or nil.
func (r readable) From(pos Position) segfile.Segment {
	if f := r.s.segmentFrom(pos); f != nil {
		return readableSegment{r.s, f}
	}
	return nil
}

// Await blocks until a record at or after pos is committed, ctx is done, or the log is closed.
func (r readable) Await(ctx context.Context, pos Position) error {
	for {
		r.s.mu.Lock()
		if r.canReadLocked(pos) {
			r.s.mu.Unlock()
			return nil
		}
		ch := r.s.arrived.Next()
		r.s.mu.Unlock()
		select {
		case <-ch:
		case <-ctx.Done():
			return ctx.Err()
		case <-r.s.stop:
			return ErrClosed
		}
	}
}

// canReadLocked reports whether a reader at pos can make progress. An unread segment blocks it.
func (r readable) canReadLocked(pos Position) bool {
	for _, f := range r.s.segs[r.s.segs.search(pos):] {
		if f.isUnread() {
			return false
		}
		_, index, final := r.s.commit.limitLocked(f)
		from := uint64(1)
		if f.number == pos.Segment {
			from = pos.Index
		}
		if index >= from {
			return true
		}
		if !final {
			return false
		}
	}
	return false
}

// readableSegment implements segfile.Segment.
type readableSegment struct {
	s *Shard
	f *segmentFile
}

func (r readableSegment) State() segfile.State {
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	f := r.f
	st := segfile.State{
		Number: f.number, Address: f.addr, Size: f.size, Synced: f.provenEnd(), Clocks: f.clocks, Last: f.last,
		Nonce: f.header.Nonce, Codec: r.s.log.opts.Codec,
		Unread: f.isUnread(), Unusable: f.harm == unusable, Partial: f.isPartial(), Failing: !f.failingSince.IsZero(),
	}
	st.End, st.Index, st.Final = r.s.commit.limitLocked(f)
	return st
}

func (r readableSegment) Open() (vfs.File, error) { return r.s.openRead(r.f) }

func (r readableSegment) Recent(b []byte, off int64) bool { return r.s.commit.recent.Read(r.f, b, off) }

func (r readableSegment) ReadFailed(err error) (partial bool) { return r.s.damage.readFails(r.f, err) }

func (r readableSegment) ReadRecovered() { r.s.damage.readWorks(r.f) }

// Report quarantines damage. If that fails, the segment is verified again before its removal. Fully
// confirmed segments are ignored, because their file may already have been recycled.
func (r readableSegment) Report(file vfs.File, d segfile.Damage) {
	r.s.mu.Lock()
	confirmed := !r.s.cursor.Next.Before(Position{Segment: r.f.number, Index: r.f.index + 1})
	r.s.mu.Unlock()
	if confirmed || r.s.damage.report(r.f, file, d) == nil {
		return
	}
	r.s.mu.Lock()
	r.f.harm = max(r.f.harm, suspect)
	r.s.mu.Unlock()
}

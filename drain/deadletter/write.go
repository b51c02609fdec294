package deadletter

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// output is the active file, to which groups are appended.
type output struct {
	file   *file
	handle vfs.File
	nonce  uint64
	end    int64  // end of the durable data
	next   uint64 // index of the next record
	group  segment.Group
}

// beginWrite acquires writeLock.
func (s *Store) beginWrite(ctx context.Context) error {
	if s.opts.ReadOnly {
		return ErrReadOnly
	}
	select {
	case s.writeLock <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	s.mu.Lock()
	closed := s.closed
	s.mu.Unlock()
	if closed {
		<-s.writeLock
		return ErrClosed
	}
	return nil
}

// endWrite compacts the store if needed and releases writeLock.
func (s *Store) endWrite() {
	if err := s.compactLocked(); err != nil {
		s.mu.Lock()
		s.compactErr = err
		s.mu.Unlock()
	}
	<-s.writeLock
}

// Add stores letters. If it returns nil, they are on stable storage. Letters whose id is already in
// the store are ignored. After an error, including ErrFull, some letters may have been stored, and
// it is safe to retry the call. Add does not retain the payloads.
func (s *Store) Add(ctx context.Context, letters ...Letter) error {
	if err := s.beginWrite(ctx); err != nil {
		return err
	}
	defer s.endWrite()
	fresh := make([]*Letter, 0, len(letters))
	s.mu.Lock()
	for i := range letters {
		if _, ok := s.index[keyOf(letters[i].ID)]; !ok {
			fresh = append(fresh, &letters[i])
		}
	}
	s.mu.Unlock()
	return s.addAllLocked(fresh, true)
}

// Refused replaces letters that failed again, so they have the new reason and state. Letters that
// have left the store are ignored.
func (s *Store) Refused(ctx context.Context, letters ...Letter) error {
	if err := s.beginWrite(ctx); err != nil {
		return err
	}
	defer s.endWrite()
	var again []*Letter
	s.mu.Lock()
	for i := range letters {
		if _, ok := s.index[keyOf(letters[i].ID)]; ok {
			again = append(again, &letters[i])
		}
	}
	s.mu.Unlock()
	return s.addAllLocked(again, false)
}

// addAllLocked writes letters in one or more groups, enforcing MaxBytes if capped is set. The
// caller holds writeLock.
func (s *Store) addAllLocked(letters []*Letter, capped bool) error {
	for len(letters) > 0 {
		n, bytes := 0, int64(0)
		for n < len(letters) && (n == 0 || bytes+letterBytes(letters[n]) <= s.fileBytes) {
			bytes += letterBytes(letters[n])
			n++
		}
		if capped {
			if n = s.fits(letters[:n]); n == 0 {
				return fmt.Errorf("%w: the limit is %d bytes: requeue or drop letters, or raise the limit", ErrFull,
					s.Stats().MaxBytes)
			}
		}
		if err := s.writeLettersLocked(letters[:n]); err != nil {
			return err
		}
		letters = letters[n:]
	}
	return nil
}

// fits returns how many of the letters fit within MaxBytes.
func (s *Store) fits(letters []*Letter) int {
	s.mu.Lock()
	used, limit := s.total.of(everyKind()...).Charged, s.maxBytes
	s.mu.Unlock()
	for i, l := range letters {
		if used += max(letterBytes(l), minLetterBytes); used > limit {
			return i
		}
	}
	return len(letters)
}

// wideSource returns the source of l if its flags cannot hold it, and otherwise 0.
func wideSource(l *Letter) record.Source {
	if l.Source > record.MaxSource {
		return l.Source
	}
	return 0
}

// writeLettersLocked writes letters as one group and indexes them. The caller holds writeLock.
func (s *Store) writeLettersLocked(letters []*Letter) error {
	at := make([]uint32, len(letters))
	if !s.wide && slices.ContainsFunc(letters, func(l *Letter) bool { return wideSource(l) != 0 }) {
		s.wide = true
		if err := s.closeOutputLocked(); err != nil {
			return fmt.Errorf("deadletter: close a file: %w", err)
		}
	}
	var buf []byte
	f, err := s.writeGroupLocked(func(g *segment.Group) {
		for i, l := range letters {
			at[i] = uint32(g.First()) + uint32(g.Count())
			buf = appendLetter(buf[:0], l)
			g.AddFrom(wideSource(l), buf)
			for off := inlineBytes; off < len(l.Payload); off += inlineBytes {
				buf = appendPart(buf[:0], l, off)
				g.Add(buf)
			}
		}
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, l := range letters {
		s.putLocked(f, at[i], l)
	}
	return nil
}

// Requeue marks letters for redelivery with their original ids and returns the number marked. They
// stay in the store until they are delivered. If some ids are unknown, the others are still marked
// and the error wraps ErrNotFound.
func (s *Store) Requeue(ctx context.Context, ids ...record.ID) (int, error) {
	if err := s.beginWrite(ctx); err != nil {
		return 0, err
	}
	defer s.endWrite()
	known, missing := s.known(ids)
	n, err := s.writeMarksLocked(markRequeued, known)
	if n > 0 {
		s.mu.Lock()
		s.version++
		s.changed.Broadcast()
		s.mu.Unlock()
	}
	return n, errors.Join(missing, err)
}

// Drop permanently removes letters. It returns a count and an error as Requeue does.
func (s *Store) Drop(ctx context.Context, ids ...record.ID) (int, error) {
	if err := s.beginWrite(ctx); err != nil {
		return 0, err
	}
	defer s.endWrite()
	known, missing := s.known(ids)
	n, err := s.writeMarksLocked(markDeleted, known)
	return n, errors.Join(missing, err)
}

// Delivered removes requeued letters that have been delivered. Unknown ids are ignored.
func (s *Store) Delivered(ctx context.Context, ids ...record.ID) error {
	if err := s.beginWrite(ctx); err != nil {
		return err
	}
	defer s.endWrite()
	known, _ := s.known(ids)
	_, err := s.writeMarksLocked(markDeleted, known)
	return err
}

// known returns the ids that are in the store, and an error for those that are not.
func (s *Store) known(ids []record.ID) ([]record.ID, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := make([]record.ID, 0, len(ids))
	missing := 0
	var first record.ID
	for _, id := range ids {
		if _, ok := s.index[keyOf(id)]; ok {
			known = append(known, id)
			continue
		}
		if missing == 0 {
			first = id
		}
		missing++
	}
	switch missing {
	case 0:
		return known, nil
	case 1:
		return known, fmt.Errorf("%w: %v", ErrNotFound, first)
	}
	return known, fmt.Errorf("%w: %v and %d more", ErrNotFound, first, missing-1)
}

// marksInGroup is the maximum number of ids marked in one group.
const marksInGroup = 16 * maxMarkIDs

// writeMarksLocked writes marks, applies them to the index, and returns the number of ids marked.
// The caller holds writeLock.
func (s *Store) writeMarksLocked(markType byte, ids []record.ID) (int, error) {
	done := 0
	for done < len(ids) {
		part := ids[done:min(len(ids), done+marksInGroup)]
		var buf []byte
		_, err := s.writeGroupLocked(func(g *segment.Group) {
			for from := 0; from < len(part); from += maxMarkIDs {
				buf = appendMarks(buf[:0], markType, part[from:min(len(part), from+maxMarkIDs)])
				g.Add(buf)
			}
		})
		if err != nil {
			return done, err
		}
		s.mu.Lock()
		for _, id := range part {
			if markType == markDeleted {
				s.dropLocked(id)
			} else {
				s.requeueLocked(id)
			}
		}
		s.mu.Unlock()
		done += len(part)
	}
	return done, nil
}

// writeGroupLocked appends and syncs a group filled by add. After an error the file gets no
// further group. The caller holds writeLock.
func (s *Store) writeGroupLocked(add func(g *segment.Group)) (*file, error) {
	if s.out != nil && s.out.end >= s.fileBytes {
		if err := s.closeOutputLocked(); err != nil {
			return nil, fmt.Errorf("deadletter: close a file: %w", err)
		}
	}
	if s.out == nil {
		if err := s.createLocked(); err != nil {
			return nil, err
		}
	}
	o := s.out
	start := segment.SectorUp(o.end)
	o.group.Codec = s.opts.Codec
	o.group.Reset(o.nonce, o.next)
	add(&o.group)
	b := o.group.Seal(start, o.end, s.opts.Now().UnixNano())
	_, err := o.handle.WriteAt(b, start)
	if err == nil {
		err = o.handle.SyncData()
	}
	if err != nil {
		_ = o.handle.Truncate(start) // if half a group stays, the next run reports it as damage
		return nil, fmt.Errorf("deadletter: write %s: %w", o.file.name, errors.Join(err, s.closeOutputLocked()))
	}
	o.end = start + int64(len(b))
	o.next += uint64(o.group.Count())
	if o.group.BufferBytes() > int(2*s.fileBytes) {
		o.group = segment.Group{} // release the buffer after a large letter
	}
	s.mu.Lock()
	o.file.size = o.end
	s.mu.Unlock()
	return o.file, nil
}

// createLocked creates the next file and syncs its header and directory entry. The caller holds
// writeLock.
func (s *Store) createLocked() error {
	nonce, err := s.nonce()
	if err != nil {
		return err
	}
	s.highest = max(s.highest+1, s.firstFile)
	f := &file{number: s.highest, name: fileName(s.highest), size: segment.HeaderBytes}
	handle, err := s.fs.Create(f.name)
	if err != nil {
		return fmt.Errorf("deadletter: create %s: %w", f.name, err)
	}
	head := segment.AppendHeader(nil, segment.Header{
		Number: f.number, Nonce: nonce, Created: s.opts.Now().UnixNano(), Extended: s.opts.Codec.Packs(),
		Progress: s.wide,
	})
	if _, err = handle.WriteAt(head, 0); err == nil {
		err = handle.SyncData()
	}
	if err == nil {
		err = s.fs.SyncDir(".")
	}
	if err != nil {
		return fmt.Errorf("deadletter: create %s: %w", f.name, errors.Join(err, handle.Close(), s.fs.Remove(f.name)))
	}
	s.out = &output{file: f, handle: handle, nonce: nonce, end: segment.HeaderBytes, next: 1}
	s.mu.Lock()
	s.files = append(s.files, f)
	s.mu.Unlock()
	return nil
}

func (s *Store) nonce() (uint64, error) {
	for {
		var b [8]byte
		if _, err := io.ReadFull(s.opts.Rand, b[:]); err != nil {
			return 0, fmt.Errorf("deadletter: read random bytes: %w", err)
		}
		if n := binary.LittleEndian.Uint64(b[:]); n != 0 {
			return n, nil
		}
	}
}

// WaitRequeued waits until the requeue version exceeds seen, and returns it. Each requeue
// increments the version. It starts at 1 if the store holds requeued letters when opened, and at 0
// otherwise.
func (s *Store) WaitRequeued(ctx context.Context, seen uint64) (uint64, error) {
	for {
		s.mu.Lock()
		version, changed, closed := s.version, s.changed.Next(), s.closed
		s.mu.Unlock()
		if closed {
			return 0, ErrClosed
		}
		if version > seen {
			return version, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

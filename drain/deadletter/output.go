package deadletter

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// output is the active file, to which groups are appended.
type output struct {
	file         *file
	handle       vfs.File
	nonce        uint64
	end          int64  // end of the durable data
	next         uint64 // index of the next record
	preallocated int64  // the size of the file if it was the reserve, or 0
	group        segment.Group
}

// space says where a write may go.
type space uint8

const (
	onlyFreeSpace space = iota
	alsoTheReserve
)

var errOnlyReserveLeft = fmt.Errorf("deadletter: the remaining space is reserved for deliveries: %w", syscall.ENOSPC)

// writeGroupLocked appends and syncs a group filled by add. It returns the file, and the size of the group's body.
// The caller holds writeLock.
func (s *Store) writeGroupLocked(where space, add func(g *segment.Group)) (*file, int64, error) {
	usesReserve := s.out != nil && s.out.preallocated > 0
	if usesReserve && where == onlyFreeSpace {
		return nil, 0, errOnlyReserveLeft
	}
	f, size, err := s.appendGroupLocked(add)
	mayTakeReserve := where == alsoTheReserve && s.reserved > 0
	if !mayTakeReserve || !IsNoSpace(err) {
		return f, size, err
	}
	if failed := s.takeReserveLocked(); failed != nil {
		return nil, 0, errors.Join(err, failed)
	}
	return s.appendGroupLocked(add)
}

// appendGroupLocked is one attempt of writeGroupLocked. After an error there is no active file.
func (s *Store) appendGroupLocked(add func(g *segment.Group)) (*file, int64, error) {
	if s.out != nil && s.out.end >= max(s.fileBytes, s.out.preallocated) {
		s.limits.Note(threshold.QueueFileBytes, int(s.out.end))
		if err := s.closeOutputLocked(); err != nil {
			return nil, 0, fmt.Errorf("deadletter: close a file: %w", err)
		}
	}
	if s.out == nil {
		if err := s.createLocked(); err != nil {
			return nil, 0, err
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
	if err == nil {
		err = s.checkName(o, start, start+int64(len(b)))
	}
	if err != nil {
		_ = o.handle.Truncate(start) // if half a group stays, the next run reports it as damage
		return nil, 0, fmt.Errorf("deadletter: write %s: %w", o.file.name, errors.Join(err, s.closeOutputLocked()))
	}
	o.end = start + int64(len(b))
	o.next += uint64(o.group.Count())
	if o.group.BufferBytes() > int(2*s.fileBytes) {
		o.group = segment.Group{} // release the buffer after a large letter
	}
	s.mu.Lock()
	o.file.size = o.end
	s.mu.Unlock()
	return o.file, int64(len(b)) - segment.GroupHeaderBytes, nil
}

// checkName returns nil if the next Open would find that part of the active file. Some mounts misreport link counts.
func (s *Store) checkName(o *output, from, to int64) error {
	err := segfile.HasName(o.handle)
	if err != nil && readback.Through(s.fs, o.file.name, o.handle, from, to) {
		return nil
	}
	return err
}

// createLocked creates the next file and syncs its header and directory entry. The caller holds
// writeLock.
func (s *Store) createLocked() error {
	f := s.nextFileLocked()
	handle, err := s.fs.Create(f.name)
	if err != nil {
		return fmt.Errorf("deadletter: create %s: %w", f.name, err)
	}
	out, err := s.beginOutputLocked(f, handle)
	if err != nil {
		return fmt.Errorf("deadletter: create %s: %w", f.name, errors.Join(err, handle.Close(), s.fs.Remove(f.name)))
	}
	return s.useOutputLocked(out)
}

func (s *Store) nextFileLocked() *file {
	s.highest = max(s.highest+1, s.firstFile)
	return &file{number: s.highest, name: fileName(s.highest), size: segment.HeaderBytes}
}

// beginOutputLocked writes and syncs the header of f.
func (s *Store) beginOutputLocked(f *file, handle vfs.File) (*output, error) {
	nonce, err := s.nonce()
	if err != nil {
		return nil, err
	}
	head := segment.AppendHeader(nil, segment.Header{
		Number: f.number, Nonce: nonce, Created: s.opts.Now().UnixNano(), Extended: s.opts.Codec.Packs(),
		Progress: s.wide,
	})
	if _, err := handle.WriteAt(head, 0); err != nil {
		return nil, err
	}
	if err := handle.SyncData(); err != nil {
		return nil, err
	}
	return &output{file: f, handle: handle, nonce: nonce, end: segment.HeaderBytes, next: 1}, nil
}

// useOutputLocked syncs the name of a new file, and makes it the active file. After an error the file is removed.
func (s *Store) useOutputLocked(out *output) error {
	name := out.file.name
	if err := s.fs.SyncDir("."); err != nil {
		return fmt.Errorf("deadletter: create %s: %w", name, errors.Join(err, out.handle.Close(), s.fs.Remove(name)))
	}
	s.out = out
	s.mu.Lock()
	s.files = append(s.files, out.file)
	s.mu.Unlock()
	return nil
}

// closeOutputLocked closes the active file. The caller holds writeLock.
func (s *Store) closeOutputLocked() error {
	if s.out == nil {
		return nil
	}
	if s.out.preallocated > 0 {
		_ = s.out.handle.Truncate(s.out.end) // a failure costs only space
	}
	err := s.out.handle.Close()
	s.out = nil
	return err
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

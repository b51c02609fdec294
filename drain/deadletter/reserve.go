package deadletter

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Removing a letter appends a mark, so delivering letters needs disk space before it frees any. On a full disk, they
// would wait forever. Marks cannot stay in memory instead: after a crash, a key would repeat its old records.
//
// While letters wait, the store therefore keeps a preallocated file, the reserve:
//
//	event                               action
//	the number of waiting letters moves the reserve grows or shrinks with it, and is removed when none waits
//	a write lacks space                 the reserve becomes the active file, unless the write adds letters
//	a whole new reserve fits            that active file is closed, and its unused end is freed
//	the store is opened                 the same end is freed if a crash has left it
//
// Releases that know no reserve ignore its name, and read the zeros at the end of a file as a clean end.
const reserveName = "reserve"

const (
	// reserveStep is the unit in which the reserve grows.
	reserveStep = 64 << 10
	// At worst, each letter is removed alone, and its mark takes a sector. A long queue does not need that much: its
	// marks share sectors, and the files that it frees refill the reserve.
	longQueueBytes          = 8 << 20
	longQueueBytesPerLetter = 64
)

// IsNoSpace reports whether err is due to a full file system or an exhausted quota. Unlike ErrFull, it has nothing to
// do with Options.MaxBytes.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// reserveFor returns the size of the reserve once the given letters have been added.
func (s *Store) reserveFor(added []*Letter) int64 {
	s.mu.Lock()
	waiting := s.total.of(Requeued, Failed, Blocked, Spilled)
	s.mu.Unlock()
	for _, l := range added {
		if l.Kind() != Dead {
			waiting.Letters++
			waiting.Bytes += letterBytes(l)
		}
	}
	if waiting.Letters == 0 {
		return 0
	}
	forMarks := min(waiting.Letters*segment.SectorBytes, longQueueBytes+waiting.Letters*longQueueBytesPerLetter)
	forRewrites := min(2*waiting.Bytes, s.fileBytes) // a letter that fails is written again
	steps := (forMarks+forRewrites)/reserveStep + 2
	return steps * reserveStep
}

// renewReserve allocates the reserve of a store that has just been loaded. On a full disk, what an earlier run has left
// must do.
func (s *Store) renewReserve() {
	if size := s.reserveFor(nil); size > 0 {
		_ = s.allocateReserveLocked(size) // each change tries again
	} else if s.reserved > 0 {
		_ = s.removeReserveLocked() // likewise
	}
}

// resizeReserveLocked gives the reserve at least that size. After an error it is as large as the disk allows. The
// caller holds writeLock.
func (s *Store) resizeReserveLocked(size int64) error {
	var err error
	isTooLarge := s.reserved > 2*size
	switch {
	case s.reserved > 0 && size == 0:
		err = s.removeReserveLocked()
	case s.reserved < size, isTooLarge:
		err = s.allocateReserveLocked(size)
	}
	if err != nil {
		return fmt.Errorf("deadletter: reserve %d bytes for the delivery of waiting letters: %w", size, err)
	}
	if s.out != nil && s.out.preallocated > 0 {
		return s.closeOutputLocked()
	}
	return nil
}

func (s *Store) removeReserveLocked() error {
	if err := s.fs.Remove(reserveName); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.setReserved(0)
	return nil
}

// allocateReserveLocked syncs nothing, because Open allocates the reserve again.
func (s *Store) allocateReserveLocked(size int64) error {
	handle, err := s.fs.Open(reserveName)
	if errors.Is(err, fs.ErrNotExist) {
		handle, err = s.fs.Create(reserveName)
	}
	if err != nil {
		return err
	}
	kept := min(s.reserved, size)
	allocated := size
	lack := handle.Preallocate(0, allocated) // from 0, because a copy of the directory may have made it sparse
	for err = lack; err != nil && allocated > kept; {
		more := (allocated - kept) / 2 / reserveStep * reserveStep
		allocated = kept + more
		if more > 0 {
			err = handle.Preallocate(0, allocated)
		}
	}
	s.setReserved(allocated)
	// This also frees what a failed allocation has left.
	err = errors.Join(lack, handle.Truncate(allocated), handle.Close())
	if allocated == 0 {
		err = errors.Join(err, s.removeReserveLocked())
	}
	return err
}

func (s *Store) setReserved(size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reserved = size
}

// reserveLeftLocked returns how much can be written without free space. The caller holds writeLock.
func (s *Store) reserveLeftLocked() int64 {
	if s.out == nil {
		return s.reserved
	}
	return s.reserved + max(s.out.preallocated-s.out.end, 0)
}

// takeReserveLocked makes the reserve the active file. The caller holds writeLock, and there is no active file.
func (s *Store) takeReserveLocked() error {
	size := s.reserved
	s.setReserved(0)
	handle, err := s.fs.Open(reserveName)
	if err != nil {
		return fmt.Errorf("deadletter: open the reserve: %w", err)
	}
	// The header comes first, because a file of letters without one is damaged.
	out, err := s.beginOutputLocked(s.nextFileLocked(), handle)
	if err == nil {
		err = s.fs.Rename(reserveName, out.file.name)
	}
	if err != nil {
		return fmt.Errorf("deadletter: use the reserve: %w", errors.Join(err, handle.Close(), s.fs.Remove(reserveName)))
	}
	out.preallocated = size
	return s.useOutputLocked(out)
}

// freeUnusedEnd truncates a file that was the reserve, and that has only zeros after end. A failure costs only space.
func (s *Store) freeUnusedEnd(f *file, end int64) {
	handle, err := s.fs.Open(f.name)
	if err != nil {
		return
	}
	defer handle.Close() // nothing was written
	if hasOnlyZeros(handle, end, f.size) && handle.Truncate(end) == nil {
		f.size = end
	}
}

func hasOnlyZeros(handle vfs.File, from, to int64) bool {
	buf := make([]byte, reserveStep)
	zeros := make([]byte, reserveStep)
	for ; from < to; from += reserveStep {
		n := min(to-from, reserveStep)
		if _, err := segfile.ReadFull(handle, buf[:n], from, false); err != nil || !bytes.Equal(buf[:n], zeros[:n]) {
			return false
		}
	}
	return true
}

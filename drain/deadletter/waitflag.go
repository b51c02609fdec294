package deadletter

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strconv"
	"strings"
)

// The kind of a letter is encrypted with it. Without the key, dead letters would look like waiting ones, which later
// records must not overtake. A store with a codec or a locked file therefore keeps an empty file while letters may
// wait. Its name has the lowest number of a file that may hold them, so that older files with a lost key do not count.
//
//	event                                                        the flag
//	a waiting letter is about to be added, or is found           is created and synced
//	Open, Compact or Close finds none, and has read those files  is removed
//
// Version 1.6.0 writes no flag, so its reserve stands for one that covers all files. The reserve cannot replace the
// flag, because it is not synced, and a full disk uses it up.
const waitFlagPrefix = "waiting_"

// noFile is higher than the number of any file.
const noFile = math.MaxUint64

// waitFlag is the state of that file.
type waitFlag struct {
	from      uint64 // the number in its name, or noFile if it is not needed
	isDurable bool
}

func (w waitFlag) name() string { return waitFlagPrefix + strconv.FormatUint(w.from, 10) }

// noteWaitFlag takes a directory entry that may be a flag. A power cut can leave two, of which the lower counts.
func (s *Store) noteWaitFlag(name string) {
	digits, isFlag := strings.CutPrefix(name, waitFlagPrefix)
	from, err := strconv.ParseUint(digits, 10, 62)
	if !isFlag || err != nil {
		return
	}
	s.waitFlag.from = min(s.waitFlag.from, from)
	s.highest = max(s.highest, from) // the flag must cover each new file
}

// findWaitingFiles decides which of the files that Open has loaded may hold waiting letters.
func (s *Store) findWaitingFiles() {
	hasOtherSign := s.reserved > 0 || s.hasWaitingLocked()
	if s.waitFlag.from == noFile && hasOtherSign {
		s.waitFlag.from = 0
	}
	s.waitedFrom = s.waitFlag.from
}

// MayHideWaiting reports whether letters that wait for delivery may be among those that need a missing key.
func (s *Store) MayHideWaiting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.files, func(f *file) bool { return f.locked && f.number >= s.waitedFrom })
}

// mayHaveWaiting reports whether letters wait, or may do so in a file that Open could not read.
func (s *Store) mayHaveWaiting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasUnread := slices.ContainsFunc(s.files, func(f *file) bool { return f.readFailed && f.number >= s.waitedFrom })
	return s.hasWaitingLocked() || hasUnread
}

// hasWaitingLocked needs mu.
func (s *Store) hasWaitingLocked() bool {
	return s.total.of(Requeued, Failed, Blocked, Spilled).Letters > 0
}

// mayNeedKey reports whether a later Open could find a locked file.
func (s *Store) mayNeedKey() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opts.Codec.Packs() || slices.ContainsFunc(s.files, func(f *file) bool { return f.locked })
}

// updateWaitFlagLocked creates or removes the flag. The caller holds writeLock.
func (s *Store) updateWaitFlagLocked() error {
	if s.mayHaveWaiting() {
		return s.raiseWaitFlagLocked()
	}
	if s.waitFlag.from == noFile {
		return nil
	}
	s.waitFlag.isDurable = false
	name := s.waitFlag.name()
	if err := s.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("deadletter: remove %s: %w", name, err)
	}
	s.waitFlag.from = noFile
	return nil
}

// raiseWaitFlagLocked makes the flag durable. The caller holds writeLock.
func (s *Store) raiseWaitFlagLocked() error {
	if s.waitFlag.isDurable || !s.mayNeedKey() {
		return nil
	}
	if s.waitFlag.from == noFile {
		s.waitFlag.from = s.lowestWritableLocked()
	}
	name := s.waitFlag.name()
	handle, err := s.fs.OpenRead(name)
	if errors.Is(err, fs.ErrNotExist) {
		handle, err = s.fs.Create(name)
	}
	if err == nil {
		err = errors.Join(handle.Close(), s.fs.SyncDir("."))
	}
	if err != nil {
		return fmt.Errorf("deadletter: create %s: %w", name, err)
	}
	s.waitFlag.isDurable = true
	return nil
}

// lowestWritableLocked returns the lowest number of a file that can still get a letter. The caller holds writeLock.
func (s *Store) lowestWritableLocked() uint64 {
	if s.out != nil {
		return s.out.file.number
	}
	return s.highest + 1
}

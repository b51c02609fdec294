package deadletter

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// The kind of a letter is encrypted with it. Without the key, dead letters would look like waiting ones, which later
// records must not overtake. A store with a codec therefore keeps an empty file while letters may wait:
//
//	event                                                      the flag
//	a waiting letter is about to be added, or is found         is created and synced
//	Open, Compact or Close finds none, and has read all files  is removed
//
// Version 1.6.0 writes no flag, so its reserve stands for one. The reserve cannot replace the flag, because it is not
// synced, and a full disk uses it up.
const waitFlagName = "waiting"

// waitFlag is the state of that file.
type waitFlag uint8

const (
	flagAbsent waitFlag = iota
	flagUnsynced
	flagDurable
)

// MayHideWaiting reports whether letters that wait for delivery may be among those that need a missing key.
func (s *Store) MayHideWaiting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waitedAtOpen && slices.ContainsFunc(s.files, func(f *file) bool { return f.locked })
}

// mayHaveWaiting reports whether the store needs the flag.
func (s *Store) mayHaveWaiting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasUnread := slices.ContainsFunc(s.files, func(f *file) bool { return f.readFailed })
	return s.hasWaitingLocked() || s.waitedAtOpen && hasUnread
}

// hasWaitingLocked needs mu.
func (s *Store) hasWaitingLocked() bool {
	return s.total.of(Requeued, Failed, Blocked, Spilled).Letters > 0
}

// updateWaitFlagLocked creates or removes the flag. The caller holds writeLock.
func (s *Store) updateWaitFlagLocked() error {
	if s.mayHaveWaiting() {
		return s.raiseWaitFlagLocked()
	}
	if s.waitFlag == flagAbsent {
		return nil
	}
	s.waitFlag = flagUnsynced
	if err := s.fs.Remove(waitFlagName); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("deadletter: remove %s: %w", waitFlagName, err)
	}
	s.waitFlag = flagAbsent
	return nil
}

// raiseWaitFlagLocked makes the flag durable. The caller holds writeLock.
func (s *Store) raiseWaitFlagLocked() error {
	if s.waitFlag == flagDurable || !s.opts.Codec.Packs() {
		return nil
	}
	s.waitFlag = flagUnsynced
	handle, err := s.fs.OpenRead(waitFlagName)
	if errors.Is(err, fs.ErrNotExist) {
		handle, err = s.fs.Create(waitFlagName)
	}
	if err == nil {
		err = errors.Join(handle.Close(), s.fs.SyncDir("."))
	}
	if err != nil {
		return fmt.Errorf("deadletter: create %s: %w", waitFlagName, err)
	}
	s.waitFlag = flagDurable
	return nil
}

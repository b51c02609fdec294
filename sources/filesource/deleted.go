package filesource

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/weir-agent/weir/wab"
)

// A deleted file occupies its space for as long as the source has it open. If the log needs that space to store the
// file's lines, neither can proceed. So on a file system that stays full, the source closes a deleted file:
//
//	unread text   and                                 result
//	some          the log refuses it                  closed; the next scan finds a copy, or reports the loss
//	some          the log accepts it                  read to its end
//	none          its writer has closed it or is idle closed
//	none          it is still being written           kept, since closing it would free nothing

const (
	// A file system is full if less than fullBytes and less than 1/fullShare of it are free.
	fullBytes = 64 << 20
	fullShare = 20
	// fullGrace is how many times Options.lostAfter a file system may be full. Delivery may free space meanwhile.
	fullGrace = 5
)

// detached reports whether only the open file leads to the text of st.
func (st *stream) detached() bool { return st.open != nil && st.holder == nil }

// releaseDeleted closes the deleted files that keep a disk full. refusal is the log's error in this round, or nil.
func (s *Source) releaseDeleted(refusal error, now time.Time) {
	for st := range s.active {
		if !st.detached() {
			continue
		}
		info, err := st.open.Stat()
		if err != nil { // the next read reports that
			continue
		}
		if info.Size() > st.Size && !st.polled { // no scan sees it grow
			st.Size = info.Size()
		}
		if !isDeleted(info) || !s.isOnFullDisk(st.open.File, info, refusal) {
			st.diskFull = time.Time{}
			continue
		}
		if st.diskFull.IsZero() {
			st.diskFull = now
		}
		if now.Sub(st.diskFull) >= fullGrace*s.set.lostAfter && s.mayRelease(st, refusal, now) {
			s.close(st)
			st.suspect = true // so that nothing tries to open it before the scan
			s.changed = true
		}
	}
}

func (s *Source) mayRelease(st *stream, refusal error, now time.Time) bool {
	if st.mayHaveUnread() {
		return refusal != nil || st.failing
	}
	return now.Sub(st.grew) >= s.set.closeAfter || s.watcher.writers.haveClosed(st.open.File, st.Name)
}

func isDeleted(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 0
}

func (s *Source) isOnFullDisk(f *os.File, info fs.FileInfo, refusal error) bool {
	logLacksSpace := errors.Is(refusal, wab.ErrNoSpace) || s.set.LowSpace != nil && s.set.LowSpace()
	if logLacksSpace {
		data, err := os.Stat(filepath.Dir(s.set.State))
		if err == nil && identityOf(data).Device == identityOf(info).Device {
			return true
		}
	}
	var space syscall.Statfs_t
	if err := syscall.Fstatfs(int(f.Fd()), &space); err != nil {
		return false
	}
	free, size := uint64(space.Bavail)*uint64(space.Bsize), uint64(space.Blocks)*uint64(space.Bsize)
	return free < min(fullBytes, size/fullShare)
}

package inventory

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ReplayDirPrefix begins the name of the temporary directory in which a replay keeps rejected records.
const ReplayDirPrefix = "weir-replay-"

// A replay holds records in memory and in open files, so it could send them after an erasure. The two exclude each
// other by a lock on the instance file. Unlike a replay's reports to the daemon, the lock outlasts a restart of the
// daemon and a suspended replay, and ends at once with a killed one.

// LockForReplay keeps erasures out of the data directory until unlock is called.
func LockForReplay(dir string) (unlock func(), err error) {
	unlock, err = lockInstance(dir, os.O_RDONLY, unix.LOCK_SH)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, errors.New("nothing was replayed, because weir erase is running: try again when it has finished")
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not a data directory that this user can read: %w", dir, err)
	}
	return unlock, nil
}

// LockForErasure keeps replays out of the data directory until unlock is called.
func LockForErasure(dir string) (unlock func(), err error) {
	unlock, err = lockInstance(dir, os.O_RDWR, unix.LOCK_EX) // NFS grants this lock only to a writer
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, errors.New("nothing was erased, because a replay is running and could still send the records: " +
			"stop weir replay or let it finish, then run weir erase again")
	}
	if err != nil {
		return nil, fmt.Errorf("nothing was erased, because weir cannot tell whether a replay is running: %w", err)
	}
	return unlock, nil
}

func lockInstance(dir string, access, how int) (unlock func(), err error) {
	file, err := os.OpenFile(filepath.Join(dir, "instance"), access|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	unlock = func() { _ = file.Close() } // nothing was written
	if err := unix.Flock(int(file.Fd()), how|unix.LOCK_NB); err != nil {
		unlock()
		return nil, fmt.Errorf("lock %s: %w", file.Name(), err)
	}
	return unlock, nil
}

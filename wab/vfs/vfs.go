// Package vfs abstracts the file system for weir's logs. Each step that matters for crash safety is a
// separate operation: writing, syncing a file, and syncing its directory.
package vfs

import (
	"errors"
	"io"
	"io/fs"
)

var (
	// ErrLocked is returned by Lock when another process holds the lock.
	ErrLocked = errors.New("vfs: locked by another process")
	// ErrNotRegular is returned when a name is a symbolic link, a directory
	// or anything else that is not a regular file.
	ErrNotRegular = errors.New("vfs: not a regular file")
	// ErrMoved is returned by Lock.Check if the directory is no longer at its path.
	ErrMoved = errors.New("the directory was removed, moved or replaced")
)

// FS is a directory tree. Names are relative, slash-separated and free of "..". No operation
// follows a symbolic link. Implementations are safe for concurrent use. Errors wrap the operating
// system's, so errors.Is matches fs.ErrNotExist, fs.ErrExist, syscall.ENOSPC and the like.
type FS interface {
	// Create creates a regular file with mode 0600, for reading and writing. It fails with
	// fs.ErrExist if the name exists. The name is durable only after SyncDir.
	Create(name string) (File, error)
	// Open opens an existing regular file for reading and writing.
	Open(name string) (File, error)
	// OpenRead opens an existing regular file for reading.
	OpenRead(name string) (File, error)
	// Mkdir creates a directory with mode 0700. It fails with fs.ErrExist if the name exists.
	Mkdir(name string) error
	// Rename moves a file. It fails with fs.ErrExist rather than replace newname. It is durable
	// only after SyncDir of each directory involved. Across directories, the new name is synced
	// before the old one is removed, so a crash never leaves the file without a name. That needs
	// a file system with links or with an atomic rename.
	Rename(oldname, newname string) error
	// Remove removes a file or an empty directory. It is durable only after SyncDir.
	Remove(name string) error
	// ReadDir lists a directory ("." is the root), sorted by name. It never returns a partial list.
	ReadDir(name string) ([]Entry, error)
	// SyncDir makes a directory's entries durable (fsync).
	SyncDir(name string) error
	// Lock takes an exclusive lock on a file, creating it if necessary, or on the root ("."). The
	// lock is held until it is closed or the process exits. If it is already held, Lock fails
	// immediately with ErrLocked.
	Lock(name string) (Lock, error)
	// Space reports the bytes that this process may still write, and the size
	// of the whole file system.
	Space() (free, total int64, err error)
}

// Lock is a lock that this process holds.
type Lock interface {
	io.Closer
	// Check returns nil if the lock still excludes other processes. It recreates and relocks a
	// deleted lock file. It returns ErrMoved if a locked directory was removed, moved or replaced,
	// because data written there might never be found again. So it does if the lock is lost.
	Check() error
}

// File is one open regular file.
type File interface {
	io.ReaderAt
	io.WriterAt
	// Close releases the file. It syncs nothing.
	Close() error
	// SyncData makes the file's contents and size durable (fdatasync). After an error the state of
	// the unsynced bytes is unknown, even if a later call succeeds.
	SyncData() error
	// Preallocate reserves space for [off, off+n) and extends the file to cover it. Unwritten bytes
	// read as zeros. If the file system cannot reserve space, it only extends the file.
	Preallocate(off, n int64) error
	// Truncate sets the size. On Windows, it fails with syscall.EBUSY while another program has the file mapped.
	Truncate(size int64) error
	// Size returns the size in bytes.
	Size() (int64, error)
	// Links returns the link count. A file with no links is lost when it is closed, even if it was
	// synced.
	Links() (int, error)
}

// Entry is a directory entry.
type Entry struct {
	Name string      // the last element only
	Size int64       // in bytes; regular files only
	Mode fs.FileMode // type and permissions, from lstat
}

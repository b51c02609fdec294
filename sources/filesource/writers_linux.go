package filesource

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// writers finds out whether a file is still open for writing. The kernel tells that only to the file's owner.
// For the files of other users it goes by the events of closing, which fsnotify does not pass on. The zero
// value watches nothing.
type writers struct {
	inotify int
	dirs    map[string]int32          // the watch of each directory; nil until inotify is open
	closed  map[int32]map[string]bool // by watch, the names that were closed after their last write
	moving  uint32                    // the cookie of the last rename of such a name
	buffer  []byte
}

// haveClosed reports whether f, which has that name, is known to have no writer.
func (w *writers) haveClosed(f *os.File, name string) bool {
	// A read lease is refused while anybody has the file open for writing. It is given back at once, because
	// it would delay a writer that opens the file.
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	if err == nil {
		_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // fails only if there is no lease
		return true
	}
	if err == unix.EAGAIN {
		return false
	}
	return w.sawClose(name)
}

func (w *writers) sawClose(name string) bool {
	w.update()
	return w.closed[w.dirs[filepath.Dir(name)]][filepath.Base(name)]
}

// watch starts to watch dir. If that fails, unfinished lines there wait for their timeout.
func (w *writers) watch(dir string) {
	if w.dirs == nil {
		fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
		if err != nil {
			return
		}
		*w = writers{
			inotify: fd, dirs: map[string]int32{}, closed: map[int32]map[string]bool{}, buffer: make([]byte, 64<<10),
		}
	}
	w.unwatch(dir) // it may have been replaced
	const events = unix.IN_MODIFY | unix.IN_CLOSE_WRITE | unix.IN_MOVE | unix.IN_DELETE | unix.IN_EXCL_UNLINK
	watch, err := unix.InotifyAddWatch(w.inotify, dir, events)
	if err == nil {
		w.dirs[dir] = int32(watch)
		w.closed[int32(watch)] = map[string]bool{}
	}
}

func (w *writers) unwatch(dir string) {
	watch, ok := w.dirs[dir]
	if !ok {
		return
	}
	_, _ = unix.InotifyRmWatch(w.inotify, uint32(watch)) // the directory may be gone
	delete(w.dirs, dir)
	delete(w.closed, watch)
}

// update takes the events that are waiting.
func (w *writers) update() {
	for w.dirs != nil {
		n, err := unix.Read(w.inotify, w.buffer)
		if err != nil {
			return
		}
		for rest := w.buffer[:n]; len(rest) > 0; {
			field := func(i int) uint32 { return binary.NativeEndian.Uint32(rest[4*i:]) }
			e := unix.InotifyEvent{Wd: int32(field(0)), Mask: field(1), Cookie: field(2), Len: field(3)}
			rest = rest[unix.SizeofInotifyEvent:]
			w.note(e, string(bytes.TrimRight(rest[:e.Len], "\x00")))
			rest = rest[e.Len:]
		}
		if n < len(w.buffer)/2 { // that was all; busy writers must not keep the source here
			return
		}
	}
}

func (w *writers) note(e unix.InotifyEvent, name string) {
	closed := w.closed[e.Wd]
	switch {
	case e.Mask == unix.IN_Q_OVERFLOW: // a write may have been missed
		for _, names := range w.closed {
			clear(names)
		}
	case closed == nil:
	case e.Mask == unix.IN_IGNORED: // the directory is gone
		for dir, watch := range w.dirs {
			if watch == e.Wd {
				w.unwatch(dir)
			}
		}
	case e.Mask == unix.IN_CLOSE_WRITE, e.Mask == unix.IN_MOVED_TO && e.Cookie == w.moving:
		closed[name] = true
	case e.Mask == unix.IN_MOVED_FROM && closed[name]:
		w.moving = e.Cookie
		delete(closed, name)
	default:
		delete(closed, name)
	}
}

func (w *writers) close() {
	if w.dirs != nil {
		_ = unix.Close(w.inotify) // nothing depends on it
		*w = writers{}
	}
}

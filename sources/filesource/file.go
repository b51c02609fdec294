package filesource

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// maxKnownBytes is the maximum length of position.Known.
const maxKnownBytes = 1 << 10

const nonBlocking = syscall.O_NONBLOCK // the file may have just been replaced by a FIFO

// identity identifies a file across renames.
type identity struct {
	Device uint64 `json:"device"`
	Inode  uint64 `json:"inode"`
}

func identityOf(info os.FileInfo) identity {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return identity{}
	}
	return identity{Device: uint64(st.Dev), Inode: st.Ino} // the type of Dev differs between systems
}

// position records how much of a file has been stored.
type position struct {
	// Path is the followed path that the file belongs to, without any rotation suffix.
	Path   string   `json:"path"`
	ID     identity `json:"id"`
	Offset int64    `json:"offset"`
	// Known is a fingerprint: the last bytes before Offset, or the file's first bytes if Offset is
	// 0. KnownAt is their offset. If the file has different bytes there, it was truncated or
	// replaced.
	Known   []byte `json:"known"`
	KnownAt int64  `json:"known_at"`
}

// file is the state of a followed file.
type file struct {
	position
	name    string    // current path
	matched bool      // name matches a configured pattern
	rotated bool      // name is a followed path plus a suffix
	found   time.Time // when scan last found it
	size    int64     // size at the last scan
	unread  bool      // size changed since the last read, or closed with an incomplete record

	open     *os.File
	end      int64     // size at the last read
	changed  time.Time // when end last changed
	finished bool      // fully read after it stopped matching a pattern

	truncated bool // Known no longer matches
	copied    bool // may be a copy that is still being written
}

// advance moves the position forward by n bytes and updates Known. data is the file's contents from
// Offset on.
func (f *file) advance(data []byte, n int) {
	if f.Offset == 0 && n == 0 {
		f.Known = bytes.Clone(data[:min(len(data), maxKnownBytes)])
		return
	}
	if n == 0 {
		return
	}
	if f.Offset == 0 {
		f.Known = nil
	}
	all := append(f.Known[:len(f.Known):len(f.Known)], data[max(0, n-maxKnownBytes):n]...)
	f.Known = bytes.Clone(all[max(0, len(all)-maxKnownBytes):])
	f.Offset += int64(n)
	f.KnownAt = f.Offset - int64(len(f.Known))
	f.copied = false
}

// rewind restarts a file whose Known bytes no longer match. It first keeps the position for one
// more scan, so that a copy of the old contents can inherit it. It reports whether to poll again
// immediately.
func (s *Source) rewind(f *file, now time.Time) bool {
	if f.copied && now.Sub(f.changed) < s.set.flushAfter {
		return false
	}
	if !f.truncated && !f.copied {
		f.truncated = true
		return true
	}
	path := f.Path
	if f.matched {
		path = f.name // the inode may have been reused for a different file
	}
	f.position = position{Path: path, ID: f.ID}
	f.truncated, f.copied, f.end = false, false, 0
	s.dirty = true
	return true
}

// resume checks whether a new file is a copytruncate copy of a followed file, and if so gives it
// that file's position. If the fingerprint is shorter than maxKnownBytes, the match is uncertain,
// so the copy is read from the start and some lines are duplicated.
func (s *Source) resume(f *file, name string) {
	in, err := os.Open(name)
	if err != nil {
		return // reopen reports the error
	}
	defer in.Close() // read-only
	for _, other := range s.files {
		if name == other.Path || !strings.HasPrefix(name, other.Path) || len(other.Known) < maxKnownBytes ||
			other.Offset <= f.Offset {
			continue
		}
		there := make([]byte, maxKnownBytes)
		n, _ := in.ReadAt(there, other.KnownAt) // a failed read does not match
		same := bytes.Equal(there[:n], other.Known)
		if !same && n < maxKnownBytes {
			f.copied = sameStart(in, other.name)
			same = f.copied
		}
		if same {
			f.Offset, f.KnownAt, f.Known = other.Offset, other.KnownAt, other.Known
		}
	}
}

// sameStart reports whether the partial copy in starts with the same bytes as the file at name.
func sameStart(in io.ReaderAt, name string) bool {
	original, err := os.Open(name)
	if err != nil {
		return false
	}
	defer original.Close() // read-only
	a, b := make([]byte, maxKnownBytes), make([]byte, maxKnownBytes)
	n, _ := in.ReadAt(a, 0)
	m, _ := original.ReadAt(b, 0)
	return n > 0 && m >= n && bytes.Equal(a[:n], b[:n])
}

// directories returns the directories that may contain followed files.
func (s *Source) directories() map[string]bool {
	all := map[string]bool{}
	for _, pattern := range s.set.Paths {
		dirs, _ := filepath.Glob(filepath.Dir(pattern)) // the pattern was validated
		for _, dir := range dirs {
			all[dir] = true
		}
	}
	for _, f := range s.files {
		all[filepath.Dir(f.Path)] = true
	}
	return all
}

// checkParents marks the unreadable directories above pattern. filepath.Glob skips them silently.
func (s *Source) checkParents(pattern string) {
	for ; pattern != filepath.Dir(pattern); pattern = filepath.Dir(pattern) {
		parents, _ := filepath.Glob(filepath.Dir(pattern)) // the pattern was validated
		for _, dir := range parents {
			_, err := os.Stat(dir + "/.") // needs search permission
			if err == nil && strings.ContainsAny(filepath.Base(pattern), `*?[\`) {
				_, err = os.ReadDir(dir)
			}
			s.markUnreadable(dir, err)
		}
	}
}

// markUnreadable records that the current scan could not read path, unless err is nil or path does
// not exist.
func (s *Source) markUnreadable(path string, err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		s.unreadable[path] = err
	}
}

// isUnreadable reports whether the current scan failed to read path or a directory above it.
func (s *Source) isUnreadable(path string) bool {
	for s.unreadable[path] == nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return s.unreadable[path] != nil
}

// rotated finds uncompressed files whose name is a followed path plus a suffix, and maps each name
// to that path, which need not exist. It reads each directory only once.
func (s *Source) rotated(directories map[string]bool) map[string]string {
	followed, all := map[string]bool{}, map[string]string{}
	for _, f := range s.files {
		followed[f.Path] = true
	}
	follows := func(path string) bool {
		return followed[path] || slices.ContainsFunc(s.set.Paths, func(pattern string) bool {
			match, _ := filepath.Match(pattern, path) // the pattern was validated
			return match
		})
	}
	for dir := range directories {
		entries, err := os.ReadDir(dir)
		if err != nil {
			s.markUnreadable(dir, err)
			continue
		}
		for _, e := range entries {
			name := filepath.Join(dir, e.Name())
			switch filepath.Ext(name) {
			case ".gz", ".bz2", ".xz", ".zst", ".tmp":
				continue
			}
			for i := len(dir) + 1; i < len(name); i++ {
				if strings.IndexByte(".-_", name[i]) >= 0 && follows(name[:i]) {
					all[name] = name[:i]
				}
			}
		}
	}
	return all
}

// modTimes returns the modification time of each directory, or the zero time if Stat fails.
func modTimes(directories map[string]bool) map[string]time.Time {
	all := map[string]time.Time{}
	for dir := range directories {
		all[dir] = time.Time{}
		if info, err := os.Stat(dir); err == nil {
			all[dir] = info.ModTime()
		}
	}
	return all
}

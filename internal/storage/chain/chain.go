// Package chain is a part of package wab, which programs use instead.
//
// It maintains a tamper-evident hash chain of a shard's sealed and removed segments.
// Each entry has a link, a SHA-256 of the entry and the previous link. The last link is the head. A
// head saved elsewhere can later prove that no earlier entry was changed. The byte diagram is in
// wab/README.md, "Evidence".
//
// Each file is written by a single run of the log, and is abandoned after a failed write. The next
// file continues from its last complete entry.
package chain

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/wab/vfs"
)

// Prefix is the name prefix of the chain files in a shard's directory.
const Prefix = "chain."

const (
	magic       = "weir-chn"
	version     = 1
	headerBytes = 64
	entryBytes  = 104
	linkAt      = 72
	// fileEntries is the maximum number of entries per file. Trimming keeps at least keepEntries.
	fileEntries = 1024
	keepEntries = 8 * fileEntries
)

// Sum is a SHA-256 digest.
type Sum [sha256.Size]byte

const sumPrefix = "sha256:"

// String returns "sha256:" followed by 64 hex digits.
func (s Sum) String() string { return sumPrefix + hex.EncodeToString(s[:]) }

// ParseSum is the inverse of String.
func ParseSum(text string) (s Sum, err error) {
	digits, ok := strings.CutPrefix(text, sumPrefix)
	b, err := hex.DecodeString(digits)
	if !ok || err != nil || len(b) != len(s) {
		return s, fmt.Errorf("%q is not sha256: and 64 hex digits", text)
	}
	return Sum(b), nil
}

// Kind is the type of event that an entry records.
type Kind uint32

const (
	// Sealed means that the log sealed the segment.
	Sealed Kind = 1
	// Removed means that the segment was delivered and is about to be removed.
	Removed Kind = 2
	// Found means that a sealed segment without an entry existed at startup.
	Found Kind = 3
	// Missing means that a segment was absent at startup, although the log had not removed it.
	Missing Kind = 4
)

// Entry records one event for a segment.
type Entry struct {
	Kind   Kind
	Number uint64 // segment number
	Run    uint64
	Size   int64 // file size
	Time   int64 // Unix nanoseconds
	Sum    Sum   // digest of the file; zero for Removed and Missing
	Link   Sum   // digest that covers this entry and all earlier ones
}

// Present reports whether the segment should exist if e is its latest entry.
func (e Entry) Present() bool { return e.Kind == Sealed || e.Kind == Found }

func (e Entry) append(b []byte, before Sum) []byte {
	from := len(b)
	b = binary.LittleEndian.AppendUint32(b, uint32(e.Kind))
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint64(b, e.Number)
	b = binary.LittleEndian.AppendUint64(b, e.Run)
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Size))
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Time))
	b = append(b, e.Sum[:]...)
	link := linkOf(before, b[from:])
	return append(b, link[:]...)
}

func linkOf(before Sum, entry []byte) Sum {
	return sha256.Sum256(append(before[:len(before):len(before)], entry...))
}

// parse decodes an entry and verifies it against before, the previous link.
func parse(b []byte, before Sum) (e Entry, ok bool) {
	e = Entry{
		Kind: Kind(binary.LittleEndian.Uint32(b)), Number: binary.LittleEndian.Uint64(b[8:]),
		Run: binary.LittleEndian.Uint64(b[16:]), Size: int64(binary.LittleEndian.Uint64(b[24:])),
		Time: int64(binary.LittleEndian.Uint64(b[32:])), Sum: Sum(b[40:linkAt]), Link: Sum(b[linkAt:entryBytes]),
	}
	return e, e.Link == linkOf(before, b[:linkAt])
}

func header(shard int, before uint64, base Sum) []byte {
	b := append(make([]byte, 0, headerBytes+entryBytes), magic...)
	b = binary.LittleEndian.AppendUint32(b, version)
	b = binary.LittleEndian.AppendUint32(b, uint32(shard))
	b = binary.LittleEndian.AppendUint64(b, before)
	b = binary.LittleEndian.AppendUint64(b, 0)
	return append(b, base[:]...)
}

// Chain is the contents of a shard's chain files.
type Chain struct {
	Before  uint64 // number of entries trimmed before Entries
	Base    Sum    // link of the last trimmed entry
	Entries []Entry

	files []file
}

// file is one chain file.
type file struct {
	name    string
	entries []Entry
}

// Head returns the link of the last entry.
func (c *Chain) Head() Sum {
	if n := len(c.Entries); n > 0 {
		return c.Entries[n-1].Link
	}
	return c.Base
}

// Last returns the last entry of each segment.
func (c *Chain) Last() map[uint64]Entry {
	last := map[uint64]Entry{}
	for _, e := range c.Entries {
		last[e.Number] = e
	}
	return last
}

// BrokenError reports where a chain fails verification.
type BrokenError struct{ File, Reason string }

func (e *BrokenError) Error() string {
	return fmt.Sprintf("%s: the chain is broken: %s", e.File, e.Reason)
}

// Read reads the chain in a shard's directory, without changing it. If the chain was tampered with,
// Read returns the valid prefix and a *BrokenError.
func Read(fsys vfs.FS, dir string) (c Chain, err error) {
	names, err := Files(fsys, dir)
	if err != nil {
		return c, err
	}
	for _, name := range names {
		name = path.Join(dir, name)
		b, err := read(fsys, name)
		if errors.Is(err, fs.ErrNotExist) { // trimmed since it was listed
			continue
		}
		if err != nil {
			return c, fmt.Errorf("chain: read %s: %w", name, err)
		}
		if err := c.add(name, b); err != nil {
			return c, err
		}
	}
	return c, nil
}

// Files returns the names of the chain files, in order.
func Files(fsys vfs.FS, dir string) (names []string, err error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("chain: %w", err)
	}
	for _, e := range entries {
		number, ok := strings.CutPrefix(e.Name, Prefix)
		if _, err := strconv.ParseUint(number, 10, 64); ok && err == nil && e.Mode.IsRegular() {
			names = append(names, e.Name)
		}
	}
	return names, nil
}

func read(fsys vfs.FS, name string) ([]byte, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read only
	b, err := io.ReadAll(io.NewSectionReader(f, 0, headerBytes+2*fileEntries*entryBytes))
	return b, err
}

// add appends the entries of the next file. If that file does not continue from the current last
// entry, the entry is dropped: its write or sync failed or was interrupted.
func (c *Chain) add(name string, b []byte) error {
	if len(b) < headerBytes+entryBytes { // a power cut interrupted its creation
		return nil
	}
	if v := binary.LittleEndian.Uint32(b[8:]); string(b[:8]) == magic && v > version {
		return &BrokenError{name, fmt.Sprintf("it has format version %d, and this weir reads up to %d: upgrade weir",
			v, version)}
	}
	if string(b[:8]) != magic || binary.LittleEndian.Uint32(b[8:]) != version {
		if len(b) < headerBytes+2*entryBytes { // a torn first write can leave garbage
			return nil
		}
		return &BrokenError{name, "invalid header or unsupported version"}
	}
	before, base := binary.LittleEndian.Uint64(b[16:]), Sum(b[32:headerBytes])
	f := file{name: name}
	link := Sum(sha256.Sum256(b[:headerBytes]))
	for at := headerBytes; at+entryBytes <= len(b); at += entryBytes {
		e, ok := parse(b[at:], link)
		if !ok {
			if at+2*entryBytes <= len(b) {
				return &BrokenError{name, fmt.Sprintf("entry %d was changed", before+uint64(len(f.entries))+1)}
			}
			break
		}
		f.entries, link = append(f.entries, e), e.Link
	}
	if len(f.entries) == 0 {
		return nil
	}
	switch n := len(c.Entries); {
	case len(c.files) == 0:
		c.Before, c.Base = before, base
	case base == c.Head():
	case n > 0 && before == c.Before+uint64(n)-1 && (n > 1 && base == c.Entries[n-2].Link || n == 1 && base == c.Base):
		c.Entries = c.Entries[:n-1]
		last := &c.files[len(c.files)-1]
		last.entries = last.entries[:len(last.entries)-1]
	default:
		return &BrokenError{name, "it does not continue the previous file"}
	}
	c.Entries, c.files = append(c.Entries, f.entries...), append(c.files, f)
	return nil
}

// Log appends to a shard's chain. It is not safe for concurrent use.
type Log struct {
	fs    vfs.FS
	dir   string
	shard int
	chain Chain
	last  map[uint64]Entry
	next  uint64 // number of the next file

	out  vfs.File // nil if the next entry starts a new file
	size int64
}

// Open opens the chain in a shard's directory, or starts a new one.
func Open(fsys vfs.FS, dir string, shard int) (*Log, error) {
	c, err := Read(fsys, dir)
	if err != nil {
		return nil, err
	}
	l := &Log{fs: fsys, dir: dir, shard: shard, chain: c, last: c.Last(), next: 1}
	names, err := Files(fsys, dir)
	if err != nil {
		return nil, err
	}
	if err := syncLast(fsys, dir, names); err != nil {
		return nil, err
	}
	for _, name := range names { // including files without entries
		if n, err := strconv.ParseUint(strings.TrimPrefix(name, Prefix), 10, 64); err == nil {
			l.next = max(l.next, n+1)
		}
	}
	return l, nil
}

// syncLast syncs the last file before a new one builds on it. A killed process may have left it
// unsynced.
func syncLast(fsys vfs.FS, dir string, names []string) error {
	if len(names) == 0 {
		return nil
	}
	name := path.Join(dir, names[len(names)-1])
	f, err := fsys.Open(name)
	if err == nil {
		err = errors.Join(f.SyncData(), f.Close(), fsys.SyncDir(dir))
	}
	if err != nil {
		return fmt.Errorf("chain: sync %s: %w", name, err)
	}
	return nil
}

// Last returns the last entry of each segment. The caller must not modify the map.
func (l *Log) Last() map[uint64]Entry { return l.last }

// Head returns the head and the number of entries it covers.
func (l *Log) Head() (Sum, uint64) {
	return l.chain.Head(), l.chain.Before + uint64(len(l.chain.Entries))
}

// Append computes e's Link and writes e durably. After a failed write the entry may or may not be
// on disk, and the next entry does not build on it.
func (l *Log) Append(e Entry) error {
	if err := l.trim(); err != nil { // first, so that a retry after this error adds e only once
		return err
	}
	if l.out != nil && l.size >= headerBytes+fileEntries*entryBytes {
		if err := l.Close(); err != nil {
			return err
		}
	}
	head, count := l.Head()
	b, fresh := []byte(nil), l.out == nil
	if fresh {
		name := path.Join(l.dir, fmt.Sprintf("%s%08d", Prefix, l.next))
		l.next++
		f, err := l.fs.Create(name)
		if err != nil {
			return fmt.Errorf("chain: create %s: %w", name, err)
		}
		l.out, l.size = f, 0
		b = header(l.shard, count, head)
		head = sha256.Sum256(b)
		l.chain.files = append(l.chain.files, file{name: name})
	}
	b = e.append(b, head)
	_, err := l.out.WriteAt(b, l.size)
	if err == nil {
		err = l.out.SyncData()
	}
	if err == nil && fresh {
		err = l.fs.SyncDir(l.dir)
	}
	if err != nil {
		err = fmt.Errorf("chain: write %s: %w", l.chain.files[len(l.chain.files)-1].name, errors.Join(err, l.Close()))
		return err
	}
	l.size += int64(len(b))
	e.Link = Sum(b[len(b)-len(Sum{}):])
	l.chain.Entries = append(l.chain.Entries, e)
	last := &l.chain.files[len(l.chain.files)-1]
	last.entries = append(last.entries, e)
	l.last[e.Number] = e
	return nil
}

// trim removes the oldest files, as long as keepEntries remain and all their segments are gone.
func (l *Log) trim() error {
	for len(l.chain.files) > 1 && len(l.chain.Entries)-len(l.chain.files[0].entries) >= keepEntries {
		old := l.chain.files[0]
		for _, e := range old.entries {
			if l.last[e.Number].Present() {
				return nil
			}
		}
		if err := vfs.RemoveAny(l.fs, old.name); err != nil {
			return fmt.Errorf("chain: remove %s: %w", old.name, err)
		}
		n := len(old.entries)
		if n > 0 {
			l.chain.Before, l.chain.Base = l.chain.Before+uint64(n), l.chain.Entries[n-1].Link
		}
		l.chain.Entries, l.chain.files = l.chain.Entries[n:], l.chain.files[1:]
		l.last = l.chain.Last()
	}
	return nil
}

// Close closes the file that is being written.
func (l *Log) Close() error {
	f := l.out
	if f == nil {
		return nil
	}
	l.out = nil
	return f.Close()
}

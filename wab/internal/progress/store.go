package progress

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

const (
	// Dir is the directory of the files, within the data directory.
	Dir = "progress"
	// Version is the newest format version that this package reads.
	Version = 1

	magic       = "weir-prg"
	headerBytes = 16 + 8*segfile.MaxShards
	// A save replaces all files if there are maxFiles, or if they exceed twice the size of the table
	// by slackBytes.
	maxFiles   = 64
	slackBytes = 64 << 10
)

// ErrVersion is returned for a file that a newer weir wrote.
var ErrVersion = errors.New("written in a newer format version")

var errDamaged = errors.New("the file is damaged")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Store saves a Table as a sequence of files, each with the entries that changed since the one
// before. It is safe for concurrent use once Load has returned.
type Store struct {
	fs    vfs.FS
	table *Table

	lock chan struct{} // a mutex that is held during I/O, and guards the rest
	// covered is the last segment of each shard whose progress the files contain.
	covered [segfile.MaxShards]uint64
	files   []string // those that a complete save replaces
	bytes   int      // their total size
	last    uint64   // the highest number in a file name
	gap     bool     // a file is damaged or was not written, so the next save must be complete
}

// NewStore returns a store for table in the data directory fsys.
func NewStore(fsys vfs.FS, table *Table) *Store {
	return &Store{fs: fsys, table: table, lock: make(chan struct{}, 1)}
}

// Load reads the files in entries, a listing of Dir, into the table. retry repeats a read that
// fails. It returns the last segment of each shard that they cover. After any error but ErrVersion
// the store is usable, lacks the entries of some files, and covers nothing.
func (s *Store) Load(entries []vfs.Entry, retry func(func() error) error) ([segfile.MaxShards]uint64, error) {
	var errs []error
	for _, e := range entries {
		digits, temporary := strings.CutSuffix(e.Name, segfile.TempSuffix)
		number, err := strconv.ParseUint(digits, 10, 62)
		if err != nil || !e.Mode.IsRegular() {
			continue
		}
		name := path.Join(Dir, e.Name)
		s.last = max(s.last, number)
		if !temporary {
			err = retry(func() error { return s.read(name) })
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("wab: read %s: %w", name, err))
		}
		if !segfile.IsReadError(err) { // a file that could not be read may be intact
			s.files, s.bytes = append(s.files, name), s.bytes+int(e.Size)
		}
	}
	s.table.take(nil, false)
	if s.gap = len(errs) > 0; s.gap {
		clear(s.covered[:])
	}
	return s.covered, errors.Join(errs...)
}

func (s *Store) read(name string) error {
	file, err := s.fs.OpenRead(name)
	if err != nil {
		return segfile.ReadFailed(err)
	}
	defer file.Close() // read only
	size, err := file.Size()
	if err != nil {
		return segfile.ReadFailed(err)
	}
	b := make([]byte, readback.Size(file, size))
	if _, err := segfile.ReadFull(file, b, 0, false); err != nil {
		return err
	}
	if len(b) < 16 || string(b[:8]) != magic ||
		binary.LittleEndian.Uint32(b[8:]) != crc32.Checksum(b[12:], castagnoli) {
		return errDamaged
	}
	if v := binary.LittleEndian.Uint32(b[12:]); v > Version {
		return fmt.Errorf("%w: %d, this weir reads up to %d: run the newer weir, or remove the directory and "+
			"accept duplicates", ErrVersion, v, Version)
	}
	var entries []Entry
	if len(b) < headerBytes || !Parse(b[headerBytes:], func(e Entry) { entries = append(entries, e) }) {
		return errDamaged
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.Stamp, b.Stamp) })
	s.table.Apply(entries...)
	for shard := range s.covered {
		s.covered[shard] = max(s.covered[shard], binary.LittleEndian.Uint64(b[16+8*shard:]))
	}
	return nil
}

// Save stores the table, which must contain the progress in a shard's segments up to through.
func (s *Store) Save(shard int, through uint64) error {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	s.covered[shard] = max(s.covered[shard], through)
	complete := s.gap || len(s.files) >= maxFiles || s.bytes > 2*s.table.size()+slackBytes
	b := binary.LittleEndian.AppendUint32([]byte(magic+"\x00\x00\x00\x00"), Version)
	for _, number := range s.covered {
		b = binary.LittleEndian.AppendUint64(b, number)
	}
	b = s.table.take(b, complete)
	binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))

	s.last++
	name := path.Join(Dir, fmt.Sprintf("%012d", s.last))
	err := vfs.WriteFile(s.fs, name, func(f vfs.File) error {
		_, err := f.WriteAt(b, 0)
		return err
	})
	if s.gap = err != nil; s.gap {
		if e := s.fs.Remove(name); e != nil && !errors.Is(e, fs.ErrNotExist) { // the rename may have happened
			s.files = append(s.files, name)
		}
		return fmt.Errorf("wab: write %s: %w", name, err)
	}
	if complete {
		s.files = slices.DeleteFunc(s.files, func(old string) bool { return vfs.RemoveAny(s.fs, old) == nil })
		s.bytes = 0
		s.table.dropForgotten()
	}
	s.files, s.bytes = append(s.files, name), s.bytes+len(b)
	return nil
}

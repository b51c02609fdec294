// Package segfile is a part of package wab, which programs use instead.
//
// It names, creates and reads segment files. Its read functions take no file lock and
// change nothing, so they can be used while another process has the log open. Package segment
// defines the format.
package segfile

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// File name suffixes, which indicate a segment's state.
const (
	ActiveSuffix = ".wab"
	SealedSuffix = ".wab.sealed"
	SpareSuffix  = ".spare" // its records were confirmed
	TempSuffix   = ".tmp"   // it never held an acked record
)

// MaxShards is the maximum number of shard directories.
const MaxShards = 64

// ShardDir returns the directory name of shard n.
func ShardDir(n int) string { return fmt.Sprintf("shard_%02d", n) }

// ParseShardDir is the inverse of ShardDir.
func ParseShardDir(name string) (int, bool) {
	digits, ok := strings.CutPrefix(name, "shard_")
	if !ok {
		return 0, false
	}
	n, err := strconv.Atoi(digits)
	return n, err == nil && n >= 0 && n < MaxShards && ShardDir(n) == name
}

// Name is a parsed segment file name.
type Name struct {
	Number uint64 // 1-based, within the shard
	Run    uint64 // the run that created the segment
	Suffix string // one of the suffix constants, unless the file is foreign
}

// Stem returns the name without its suffix.
func (n Name) Stem() string { return fmt.Sprintf("seg_%08d-%016x", n.Number, n.Run) }

// Address returns the segment's name in record coordinates, which is the same in every state.
func (n Name) Address(shard int) string { return ShardDir(shard) + "/" + n.Stem() + SealedSuffix }

// ParseName parses a segment file name. It accepts any suffix, because any such file must prevent
// its number from being reused.
func ParseName(name string) (Name, bool) {
	rest, ok := strings.CutPrefix(name, "seg_")
	if !ok {
		return Name{}, false
	}
	digits, rest, ok := strings.Cut(rest, "-")
	if !ok || len(rest) < 16 {
		return Name{}, false
	}
	number, err := strconv.ParseUint(digits, 10, 62)
	if err != nil || number == 0 {
		return Name{}, false
	}
	run, err := strconv.ParseUint(rest[:16], 16, 64)
	if err != nil {
		return Name{}, false
	}
	n := Name{Number: number, Run: run, Suffix: rest[16:]}
	return n, name == n.Stem()+n.Suffix
}

// ErrRemoved means that an open file was deleted, so its contents will be lost when it is closed.
var ErrRemoved = errors.New("wab: the file was removed")

// HasName returns ErrRemoved if the file has been unlinked, or another error if the check fails.
func HasName(file vfs.File) error {
	n, err := file.Links()
	if err == nil && n == 0 {
		err = ErrRemoved
	}
	return err
}

// Rename renames the segment with the given header. A failed rename may still have taken effect: if
// the new name already refers to this segment, Rename removes the old name and succeeds.
func Rename(fsys vfs.FS, from, to string, header segment.Header) error {
	err := fsys.Rename(from, to)
	if err == nil {
		return nil
	}
	if h, e := ReadHeader(fsys, to); e != nil || h != header {
		return err
	}
	if e := vfs.RemoveAny(fsys, from); e != nil {
		return errors.Join(err, e)
	}
	return nil
}

// ReadHeader reads the header of a segment file.
func ReadHeader(fsys vfs.FS, name string) (segment.Header, error) {
	file, err := fsys.OpenRead(name)
	if err != nil {
		return segment.Header{}, err
	}
	defer file.Close() // read only
	head := make([]byte, segment.HeaderBytes)
	n, err := ReadFull(file, head, 0, false)
	if err != nil {
		return segment.Header{}, err
	}
	h, _, err := segment.ParseHeader(head[:n])
	return h, err
}

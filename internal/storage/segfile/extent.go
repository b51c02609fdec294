package segfile

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Extent summarizes the contents of a segment file.
type Extent struct {
	Header segment.Header
	// Unusable means that neither the header nor any group verifies.
	Unusable bool
	// Complete means that the segment has a footer. Otherwise the fields below come from a scan,
	// and Tail describes the bytes after the last record.
	Complete bool
	Footer   segment.Footer

	End     int64  // end of the last group
	Records uint64 // index of the last record
	First   int64  // append times, Unix nanoseconds
	Last    int64
	Tail    segment.Item
	Torn    []segment.Item // invalid ranges not known to have been synced

	tornGroups []groupStart // the group of each range in Torn
}

// groupStart is the place before a group, and the index of its first record.
type groupStart struct {
	off   int64
	index uint64
}

// CutAtTear makes a segment with progress end before the first group that may be torn, so that no
// progress survives without its records and no record without its progress. The records up to index
// proven are known to have been synced. It returns the number of bytes that it moved to the Tail.
func (x *Extent) CutAtTear(proven uint64, size int64) int64 {
	if !x.Header.Progress || x.Complete {
		return 0
	}
	for i, g := range x.tornGroups {
		if g.index > proven {
			dropped := x.End - g.off
			x.End, x.Records, x.Torn, x.tornGroups = g.off, g.index-1, x.Torn[:i], x.tornGroups[:i]
			x.Tail = segment.Item{Kind: segment.Tail, Off: g.off, Len: size - g.off, Index: g.index, Begun: true}
			return dropped
		}
	}
	return 0
}

// Measure returns the extent of a segment file of the given size. If the header does not match name
// and shard, it returns a CorruptError. A sealed segment with a valid header and footer is not read
// further; any other is scanned. If partial is set, unreadable bytes are treated as zeros.
func Measure(file vfs.File, name Name, shard int, size int64, partial bool, codec *segment.Codec) (Extent, error) {
	head := make([]byte, segment.HeaderBytes)
	n, err := ReadFull(file, head, 0, partial)
	if err != nil {
		return Extent{}, err
	}
	end := make([]byte, min(segment.FooterBytes, size))
	if _, err := ReadFull(file, end, size-int64(len(end)), partial); err != nil {
		return Extent{}, err
	}
	x := Extent{End: segment.HeaderBytes}
	x.Header, _, err = segment.ParseHeader(head[:n])
	switch h := x.Header; {
	case errors.Is(err, segment.ErrVersion):
		return x, err
	case err != nil:
		nonce, err := findNonce(file, name, size, partial)
		if err != nil {
			return x, err
		}
		x.Unusable = nonce == 0
		x.Header = segment.Header{Run: name.Run, Number: name.Number, Nonce: nonce, Shard: uint32(shard)}
	case h.Number != name.Number || h.Run != name.Run || h.Shard != uint32(shard):
		return x, &CorruptError{
			Segment: name.Address(shard),
			Reason: fmt.Sprintf("the header belongs to segment %d of shard %d: the file was moved or renamed; "+
				"move it out of the data directory or restore its name", h.Number, h.Shard),
		}
	}
	x.First, x.Last = x.Header.Created, x.Header.Created
	if x.Unusable {
		x.Tail = segment.Item{Kind: segment.Tail, Len: size, Index: 1}
		used, err := UsedLength(file, 0, size, partial)
		x.Tail.Begun = used > 0
		return x, err
	}
	if foot, ok := segment.ParseFooter(end, x.Header.Nonce, size-int64(len(end))); ok && name.Suffix == SealedSuffix {
		x.complete(foot)
		return x, nil
	}
	return x, x.walk(file, size, partial, codec)
}

func (x *Extent) complete(foot segment.Footer) {
	x.Complete, x.Footer = true, foot
	x.End, x.Records, x.First, x.Last = foot.End, foot.Records, foot.First, foot.Last
}

// walk scans for the end of the records, one window at a time.
func (x *Extent) walk(file vfs.File, size int64, partial bool, codec *segment.Codec) error {
	w := Window{
		File: file, Scanner: segment.NewScanner(x.Header.Nonce, segment.HeaderBytes, 1, size),
		Partial: partial,
	}
	w.Scanner.Codec = codec
	w.Scanner.Progress = func([]byte) { x.End = w.Scanner.Offset() }
	seen := false
	for {
		it, err := w.Next()
		if err != nil {
			return err
		}
		x.Torn = slices.DeleteFunc(x.Torn, func(t segment.Item) bool { return t.Off < w.Scanner.Durable() })
		x.tornGroups = x.tornGroups[len(x.tornGroups)-len(x.Torn):] // the proven ranges come first
		switch it.Kind {
		case segment.Record:
			if !seen && it.Time != 0 {
				x.First, seen = it.Time, true
			}
			if x.Last = max(x.Last, it.Time); it.Time == 0 {
				x.Last = 0 // unknown, unless an intact group follows
			}
			x.End, x.Records = w.Scanner.Offset(), it.Index
		case segment.Damage:
			off, index := w.Scanner.Boundary()
			x.Torn, x.tornGroups = append(x.Torn, it), append(x.tornGroups, groupStart{off, index})
			x.End, x.Records = w.Scanner.Offset(), max(x.Records, it.Index+it.Lost-1)
		case segment.Complete:
			x.complete(it.Footer)
			return nil
		default:
			x.Tail = it
			x.End = max(segment.HeaderBytes, min(groupEnd(x.End), size))
			return nil
		}
	}
}

// groupEnd adds a group's padding to off, the end of its last record.
func groupEnd(off int64) int64 { return (off + 7) / 8 * 8 }

// findNonce searches a file that lost its header for the nonce. It returns 0 if there is none.
func findNonce(file vfs.File, name Name, size int64, partial bool) (uint64, error) {
	b := make([]byte, WindowBytes)
	for off := int64(segment.HeaderBytes); off < size; off += WindowBytes - segment.SectorBytes {
		n, err := ReadFull(file, b, off, partial)
		if err != nil {
			return 0, err
		}
		if nonce, ok := segment.SearchNonce(b[:n], off, size, name.Run, name.Number); ok {
			return nonce, nil
		}
	}
	return 0, nil
}

// UsedLength returns the length of the range [off, off+n) without its trailing zeros.
func UsedLength(file vfs.File, off, n int64, partial bool) (used int64, err error) {
	b := make([]byte, min(n, WindowBytes))
	for at := int64(0); at < n; at += int64(len(b)) {
		got, err := ReadFull(file, b[:min(int64(len(b)), n-at)], off+at, partial)
		if err != nil {
			return used, err
		}
		for i, c := range b[:got] {
			if c != 0 {
				used = at + int64(i) + 1
			}
		}
	}
	return used, nil
}

package segfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// Info describes a segment file, based on its header and footer.
type Info struct {
	Name    string // path within the data directory
	Address string // as in record.Coordinate
	Shard   int
	Number  uint64
	Sealed  bool
	Bytes   int64
	// Records is the index of the last record. If there is no footer, only Walk sets it.
	Records uint64
	Created time.Time // zero without a header
	First   time.Time // append times; zero without a footer
	Last    time.Time
	// Problem describes what is wrong with the header or footer, if anything.
	Problem string

	// Codec unpacks the groups for Walk. It may be nil.
	Codec *segment.Codec

	header segment.Header
	end    int64 // of the last group, if there is a footer
}

// List returns the segment files of all shards in order. It is safe while another process has the
// log open. Segments that disappear during the call are omitted.
func List(fsys vfs.FS) ([]Info, error) {
	shards, err := fsys.ReadDir(".")
	if err != nil {
		return nil, fmt.Errorf("wab: list the data directory: %w", err)
	}
	var all []Info
	for _, dir := range shards {
		n, ok := ParseShardDir(dir.Name)
		if !ok || !dir.Mode.IsDir() {
			continue
		}
		entries, err := fsys.ReadDir(dir.Name)
		if err != nil {
			return nil, fmt.Errorf("wab: list %s: %w", dir.Name, err)
		}
		for _, e := range entries {
			name, ok := ParseName(e.Name)
			if !ok || !e.Mode.IsRegular() || name.Suffix != ActiveSuffix && name.Suffix != SealedSuffix {
				continue
			}
			info, err := Open(fsys, Info{
				Name: path.Join(dir.Name, e.Name), Address: name.Address(n), Shard: n,
				Number: name.Number, Sealed: name.Suffix == SealedSuffix, Bytes: e.Size,
			})
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err != nil {
				return nil, err
			}
			all = append(all, info)
		}
	}
	return all, nil
}

// Open completes info from the file's header and footer. Name, Address, Sealed and Bytes must be
// set.
func Open(fsys vfs.FS, info Info) (Info, error) {
	f, err := fsys.OpenRead(info.Name)
	if err != nil {
		return info, fmt.Errorf("wab: open %s: %w", info.Name, err)
	}
	defer f.Close() // read only
	info.Bytes = readback.Size(f, info.Bytes)
	return info, info.read(f)
}

func (i *Info) read(f vfs.File) error {
	head := make([]byte, segment.HeaderBytes)
	n, err := ReadFull(f, head, 0, false)
	if err != nil {
		return fmt.Errorf("wab: read %s: %w", i.Name, err)
	}
	end := make([]byte, min(segment.FooterBytes, i.Bytes))
	if _, err := ReadFull(f, end, i.Bytes-int64(len(end)), false); err != nil {
		return fmt.Errorf("wab: read %s: %w", i.Name, err)
	}
	h, damaged, err := segment.ParseHeader(head[:n])
	switch {
	case errors.Is(err, segment.ErrHeader):
		i.Problem = "both copies of the header are corrupt"
		name, _ := ParseName(path.Base(i.Address)) // an invalid name matches no nonce
		if h.Nonce, err = findNonce(f, name, i.Bytes, true); err != nil {
			return fmt.Errorf("wab: read %s: %w", i.Name, err)
		}
	case err != nil:
		i.Problem = err.Error()
		return nil
	case damaged:
		i.Problem = "one copy of the header is corrupt"
	}
	i.header, i.Created = h, time.Unix(0, h.Created)
	foot, ok := segment.ParseFooter(end, h.Nonce, i.Bytes-int64(len(end)))
	switch {
	case ok:
		i.end = foot.End
		i.Records, i.First, i.Last = foot.Records, time.Unix(0, foot.First), time.Unix(0, foot.Last)
	case i.Sealed:
		i.Problem = "the footer is missing"
	}
	return nil
}

// Walk calls found for each record and each damaged range of a segment, in order. A payload is
// valid only during the call. If found returns an error, Walk stops and returns it. In an active
// segment Walk stops after the last complete group. It takes no lock and changes nothing.
func Walk(fsys vfs.FS, info Info, found func(r *record.Record, d *Damage) error) (Info, error) {
	if info.header.Nonce == 0 {
		return info, &CorruptError{Segment: info.Name, Reason: "the segment cannot be read: " + info.Problem}
	}
	f, err := fsys.OpenRead(info.Name)
	if errors.Is(err, fs.ErrNotExist) { // sealed since it was listed
		f, err = fsys.OpenRead(info.Address)
	}
	if err != nil {
		return info, fmt.Errorf("wab: open %s: %w", info.Name, err)
	}
	defer f.Close()                        // read only
	if size, err := f.Size(); err == nil { // sealing may have truncated it
		info.Bytes = min(info.Bytes, readback.Size(f, size))
	}
	w := Window{
		File: f, Scanner: segment.NewScanner(info.header.Nonce, segment.HeaderBytes, 1, info.Bytes),
		Partial: true,
	}
	w.Scanner.Codec = info.Codec
	for {
		it, err := w.Next()
		if err != nil {
			return info, fmt.Errorf("wab: read %s: %w", info.Name, err)
		}
		if info.header.Progress && info.end > 0 && it.Off >= info.end {
			return info, nil // the start of a torn group may remain before the footer
		}
		switch it.Kind {
		case segment.Record:
			info.Records = max(info.Records, it.Index)
			r := record.Record{
				Coordinate: record.Coordinate{
					Segment: info.Address, Index: it.Index,
					ID: record.ComputeID(info.Address, it.Index, it.Payload),
				},
				Source: it.Source, Payload: it.Payload, Appended: time.Unix(0, it.Time),
			}
			if it.Time == 0 { // see State.Last
				r.Appended = cmp.Or(info.Last, time.Now())
			}
			err = found(&r, nil)
		case segment.Damage:
			err = found(nil, Describe(info.Address, it, int64(it.Lost), w.Unreadable(it)))
		case segment.Tail:
			if info.Sealed || it.Begun {
				lost := int64(-1)
				if info.Records >= it.Index {
					lost = int64(info.Records + 1 - it.Index)
				}
				err = found(nil, Describe(info.Address, it, lost, w.Unreadable(it)))
			}
		default:
			return info, nil
		}
		if err != nil {
			return info, err
		}
	}
}

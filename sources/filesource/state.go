package filesource

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-agent/weir/wab"
)

// stateVersion is the format version of the state file. A file without one has version 1.
const stateVersion = 1

// stateFile is the JSON content of the state file. Earlier releases keep their positions in it,
// which the first scan takes over.
type stateFile struct {
	Version int `json:"version"`
	// Looked is when the file was created, or when an earlier release last scanned. It is the epoch of
	// the positions: if the file is removed, or an earlier release writes it, those in the log are void.
	Looked time.Time     `json:"looked"`
	Files  []oldPosition `json:"files"`
	// Streams has the positions by ID of a program whose log could not store them. The first scan takes them over.
	// It is nil only in a file that has Files instead.
	Streams map[string][]byte `json:"streams"`

	old bool
}

// oldPosition is a position of an earlier release. Known is the text at KnownAt: the last bytes before
// Offset, or the file's first bytes if Offset is 0.
type oldPosition struct {
	Path    string   `json:"path"`
	ID      identity `json:"id"`
	Offset  int64    `json:"offset"`
	Known   []byte   `json:"known"`
	KnownAt int64    `json:"known_at"`
}

// readState reads the state file, and creates it on the first start.
func readState(path string) (*stateFile, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		f := &stateFile{Version: stateVersion, Looked: time.Now(), Streams: map[string][]byte{}}
		text, _ := json.Marshal(f) // cannot fail
		return f, replace(path, text)
	}
	if err != nil {
		return nil, err
	}
	f := new(stateFile)
	err = json.Unmarshal(text, f) // sets Version even if another field has the wrong type
	if f.Version > stateVersion {
		return nil, fmt.Errorf("%s has format version %d, and this weir reads up to %d: upgrade weir, or remove it "+
			"to read all files from the beginning", path, f.Version, stateVersion)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w: remove it to read all files from the beginning", path, err)
	}
	for _, p := range f.Files {
		if p.Offset < p.KnownAt || p.KnownAt < 0 || p.Offset > 0 && p.Offset != p.KnownAt+int64(len(p.Known)) ||
			len(p.Known) > tailBytes {
			return nil, fmt.Errorf("%s: the position of %s is invalid: remove the file to read all files from the "+
				"beginning", path, p.Path)
		}
	}
	f.old = f.Streams == nil
	return f, nil
}

// began returns the time from which rotated files are unread, unless a position says otherwise.
func (f *stateFile) began() time.Time {
	if f.old { // the margin that the earlier release would have used
		return f.Looked.Add(-2 * time.Second)
	}
	return f.Looked.Add(-20 * time.Millisecond) // modification times lag the clock
}

func (f *stateFile) oldPositions() (all []position) {
	for i, old := range f.Files {
		p := position{
			ID: fmt.Sprint("old ", f.Looked.UnixNano(), i), Path: old.Path, Real: old.Path, File: old.ID,
			Offset: old.Offset, Size: old.Offset, Tail: fingerprintOf(old.Known),
		}
		if old.Offset == 0 {
			p.Head, p.Tail = headOf(old.Known), fingerprint{}
		}
		if real, err := filepath.EvalSymlinks(old.Path); err == nil {
			p.Real = real
		} else if dir, err := filepath.EvalSymlinks(filepath.Dir(old.Path)); err == nil {
			p.Real = filepath.Join(dir, filepath.Base(old.Path))
		}
		p.Name = p.Real
		all = append(all, p)
	}
	return all
}

// progress returns the positions in Streams.
func (f *stateFile) progress() (all []wab.Progress) {
	for _, value := range f.Streams {
		all = append(all, wab.Progress{Value: string(value)})
	}
	return all
}

// replace atomically and durably replaces a file's contents.
func replace(path string, text []byte) error {
	out, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = out.Write(text)
	if err := errors.Join(err, out.Sync(), out.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".new", path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

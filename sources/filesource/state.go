package filesource

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// stateVersion is the format version of the state file. A file without one has version 1.
const stateVersion = 1

// state is the JSON content of the state file.
type state struct {
	Version int `json:"version"`
	// LastScan is the time of the last complete scan.
	LastScan time.Time  `json:"looked"`
	Files    []position `json:"files"`
}

// load reads the saved positions. On the first start it creates the state file with the current
// time, so that files rotated earlier are skipped.
func (s *Source) load() error {
	text, err := os.ReadFile(s.set.State)
	if errors.Is(err, fs.ErrNotExist) {
		s.lastScan = time.Now()
		return s.write()
	}
	if err != nil {
		return err
	}
	var saved state
	err = json.Unmarshal(text, &saved) // sets Version even if another field has the wrong type
	if saved.Version > stateVersion {
		return fmt.Errorf("%s has format version %d, and this weir reads up to %d: upgrade weir, or remove it to "+
			"read all files from the beginning", s.set.State, saved.Version, stateVersion)
	}
	if err != nil {
		return fmt.Errorf("%s: %w: remove it to read all files from the beginning", s.set.State, err)
	}
	s.lastScan = saved.LastScan
	for _, p := range saved.Files {
		if p.Offset < p.KnownAt || p.KnownAt < 0 || p.Offset > 0 && p.Offset != p.KnownAt+int64(len(p.Known)) ||
			len(p.Known) > maxKnownBytes {
			return fmt.Errorf("%s: the position of %s is invalid: remove the file to read all files from the beginning",
				s.set.State, p.Path)
		}
		s.files = append(s.files, &file{position: p, size: -1, found: time.Now()})
	}
	return nil
}

// save writes the positions. A failure is retried later, and only means more duplicates after a
// crash.
func (s *Source) save(now time.Time) {
	s.saved = now
	if err := s.write(); err != nil {
		s.failed(fmt.Errorf("save the positions: %w", err))
		return
	}
	s.dirty = false
}

func (s *Source) write() error {
	saved := state{Version: stateVersion, LastScan: s.lastScan}
	for _, f := range s.files {
		saved.Files = append(saved.Files, f.position)
	}
	text, _ := json.Marshal(saved) // cannot fail
	return replace(s.set.State, text)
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

package sinkplan

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// The roster is stored in a file named sinks_N; docs/reference/format.md, "The sinks' roster", has its format. It is
// only a hint: without it, a renamed sink counts as one that is removed and one that is added.
const (
	rosterPrefix   = "sinks_"
	rosterVersion  = 1
	maxRosterBytes = 1 << 20
	// maxFormerNames is how many of its former names a sink answers to.
	maxFormerNames = 16
)

// Roster lists the sinks of the last run, and those that it was about to rename.
type Roster []Entry

// Entry describes a sink.
type Entry struct {
	Name        string   `json:"name"`
	Target      string   `json:"target"`
	IsOnly      bool     `json:"only,omitempty"`
	FormerNames []string `json:"former_names,omitempty"` // the oldest is first
}

type rosterFile struct {
	Version int    `json:"version"`
	Sinks   Roster `json:"sinks"`
}

// Find returns the zero Entry for an unknown name.
func (r Roster) Find(name string) Entry {
	i := slices.IndexFunc(r, func(e Entry) bool { return e.Name == name })
	if i < 0 {
		return Entry{}
	}
	return r[i]
}

// HadOnlySink reports whether the last run had a [sink] section.
func (r Roster) HadOnlySink() bool { return r.Find(datadir.DefaultSink).IsOnly }

// next returns the roster for a run with these sinks. It is stored before they are renamed, so it keeps their old
// entries: after a crash, the next start must recognize the same renames.
func (r Roster) next(sinks []Sink) (next Roster) {
	for _, s := range sinks {
		if s.Target == "" { // a spool does not know its destination
			continue
		}
		was := r.Find(s.Was)
		names := slices.Clone(was.FormerNames)
		if s.Origin == Renamed {
			names = append(names, s.Was)
			next = append(next, Entry{Name: was.Name, Target: was.Target, FormerNames: was.FormerNames})
		}
		names = slices.DeleteFunc(names, func(name string) bool {
			return slices.ContainsFunc(sinks, func(other Sink) bool { return other.Name == name })
		})
		entry := Entry{Name: s.Name, Target: s.Target, IsOnly: s.IsOnly}
		entry.FormerNames = append(entry.FormerNames, names[max(len(names)-maxFormerNames, 0):]...)
		next = append(next, entry)
	}
	return next
}

// WithTargets returns a copy with other targets for the sinks that have those names. An empty one, as of a held sink,
// changes nothing.
func (r Roster) WithTargets(targets map[string]string) Roster {
	changed := slices.Clone(r)
	for i, entry := range changed {
		if target := targets[entry.Name]; target != "" {
			changed[i].Target = target
		}
	}
	return changed
}

// PresentName returns the name of the sink that was once called name. It returns name itself if no sink was renamed
// from that, or if it is still among the names of the DLQs.
func (r Roster) PresentName(name string, queues []string) string {
	if slices.Contains(queues, name) {
		return name
	}
	for _, entry := range r {
		if slices.Contains(entry.FormerNames, name) && slices.Contains(queues, entry.Name) {
			return entry.Name
		}
	}
	return name
}

// rosterFiles returns the files of the roster, and the highest of their numbers.
func rosterFiles(data vfs.FS) (files []vfs.Entry, highest uint64, err error) {
	entries, err := data.ReadDir(".")
	for _, e := range entries {
		digits, isRoster := strings.CutPrefix(e.Name, rosterPrefix)
		number, invalid := strconv.ParseUint(digits, 10, 63)
		if isRoster && invalid == nil {
			files = append(files, e)
			highest = max(highest, number)
		}
	}
	return files, highest, err
}

func rosterName(number uint64) string { return rosterPrefix + strconv.FormatUint(number, 10) }

// ReadRoster returns nil if the roster is missing, unreadable, too large or of a later version. It repeats a read that
// fails once, because the next roster replaces it.
func ReadRoster(data vfs.FS) Roster {
	text, err := readRosterFile(data)
	if err != nil {
		text, err = readRosterFile(data)
	}
	var stored rosterFile
	if err != nil || json.Unmarshal(text, &stored) != nil || stored.Version != rosterVersion {
		return nil
	}
	return stored.Sinks
}

func readRosterFile(data vfs.FS) ([]byte, error) {
	files, highest, err := rosterFiles(data)
	i := slices.IndexFunc(files, func(e vfs.Entry) bool { return e.Name == rosterName(highest) })
	if i < 0 || files[i].Size > maxRosterBytes {
		return nil, err
	}
	file, err := data.OpenRead(files[i].Name)
	if err != nil {
		return nil, err
	}
	defer file.Close() // it is only read
	text := make([]byte, files[i].Size)
	_, err = segfile.ReadFull(file, text, 0, false)
	return text, err
}

// Store replaces the stored roster, unless r is empty or equal to it.
func (r Roster) Store(data vfs.FS) error {
	if len(r) == 0 || reflect.DeepEqual(r, ReadRoster(data)) {
		return nil
	}
	files, highest, err := rosterFiles(data)
	if err != nil {
		return err
	}
	text, _ := json.Marshal(rosterFile{Version: rosterVersion, Sinks: r}) // cannot fail
	err = vfs.WriteFile(data, rosterName(highest+1), func(file vfs.File) error {
		_, err := file.WriteAt(append(text, '\n'), 0)
		return err
	})
	if err != nil {
		return err
	}
	for _, old := range files {
		err = errors.Join(err, vfs.RemoveAny(data, old.Name))
	}
	return err
}

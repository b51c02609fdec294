package filesource

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// patternsID is the ID of the positions that are none: each has a scanned pattern as its Path.
const patternsID = "pattern "

// store keeps the positions as the progress of writers, one for each stream.
type store struct {
	log   sources.Log
	owner string
	file  *stateFile
}

func (s store) epoch() int64 { return s.file.Looked.UnixNano() }

func (s store) progress(p position) wab.Progress {
	if p.Name == p.Real {
		p.Name = ""
	}
	if p.Real == p.Path {
		p.Real = ""
	}
	value, _ := cbor.Marshal(p.storedForm()) // cannot fail
	return wab.Progress{Writer: wab.NewWriter(s.owner, p.ID), Number: p.number, Value: string(value)}
}

// append stores records, which end at the position of st. oldest means that no earlier ones await their ack.
func (s store) append(st *stream, records [][]byte, oldest bool) (wait func() error, err error) {
	p := s.progress(st.position)
	n := wab.Numbering{Writer: p.Writer, First: p.Number + 1 - uint64(len(records)), Oldest: oldest, Value: p.Value}
	receipt, err := st.input.Log.AppendNumbered(n, 0, record.Durable, records...)
	return receipt.Wait, err
}

// set stores positions without records, and forgets others.
func (s store) set(changed []position, forgotten []string) error {
	all := make(map[string]wab.Progress, len(changed)+len(forgotten))
	for _, p := range changed {
		all[p.ID] = s.progress(p)
	}
	for _, id := range forgotten {
		all[id] = wab.Progress{Writer: wab.NewWriter(s.owner, id)}
	}
	if len(all) == 0 {
		return nil
	}
	return s.log.SetProgress(slices.Collect(maps.Values(all))...)
}

// valid reports whether the lengths in p can be used to read a file.
func (p *position) valid() bool {
	within := func(n, most int64) bool { return n >= 0 && n <= most }
	return p.State <= missing && p.Held.valid() &&
		within(int64(p.Head.Len), headBytes) &&
		within(int64(p.Tail.Len), min(p.Offset, tailBytes)) &&
		within(int64(p.Glimpse.Len), tailBytes) &&
		within(int64(p.Packed.Len), tailBytes) &&
		within(p.Digest.Len, p.Offset)
}

// positionsIn decodes stored positions.
func positionsIn(stored []wab.Progress) (all []position, err error) {
	decoder, _ := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode() // file names are any bytes
	for _, progress := range stored {
		p := position{number: progress.Number}
		err := decoder.Unmarshal([]byte(progress.Value), &p)
		p = p.loadedForm()
		if err != nil || !p.valid() {
			return nil, fmt.Errorf("a position is from a newer weir or invalid: upgrade weir (%v)", err)
		}
		p.Real = cmp.Or(p.Real, p.Path)
		p.Name = cmp.Or(p.Name, p.Real)
		all = append(all, p)
	}
	slices.SortFunc(all, func(a, b position) int { // in the order of reading
		return cmp.Or(cmp.Compare(b.State, a.State), cmp.Compare(a.Born, b.Born))
	})
	return all, nil
}

// load restores the streams. Until a first scan is stored, those of an earlier release count too.
func (s *Source) load(log sources.Log) error {
	file, err := readState(s.set.State)
	if err != nil {
		return err
	}
	s.store = store{log: log, owner: "source.file " + filepath.Base(s.set.State), file: file}
	progress := log.Progress(s.store.owner)
	isInFile := len(progress) == 0
	if isInFile {
		progress = file.progress()
	}
	stored, err := positionsIn(progress)
	if err != nil {
		return err
	}
	known := map[string]bool{}
	for _, p := range stored {
		switch st := (&stream{position: p}); {
		case p.Epoch != s.store.epoch():
			s.forgotten[st] = true
		case strings.HasPrefix(p.ID, patternsID):
			s.scanned = append(s.scanned, selection{p.Path, p.Exclude})
		default:
			s.track(st)
			known[p.ID] = true
			if isInFile {
				s.dirty[st] = true
			}
		}
	}
	if !isInFile {
		s.stored = s.scanned
	}
	s.began = time.Now()
	if len(s.scanned) > 0 {
		for _, st := range s.streams {
			s.resumed[st.Path] = true
		}
		return nil
	}
	s.began, s.upgrading = file.began(), file.old
	for _, p := range file.oldPositions() {
		if st := (&stream{position: p}); !known[p.ID] {
			s.track(st)
			s.dirty[st] = true
		}
	}
	return nil
}

// save stores the changes that no record has carried, all or none. After a failure they hold in memory.
func (s *Source) save() {
	changed := make([]position, 0, len(s.dirty)+len(s.scanned))
	var forgotten []string
	for st := range s.forgotten {
		forgotten = append(forgotten, st.ID)
	}
	for st := range s.dirty {
		if !s.forgotten[st] {
			changed = append(changed, st.position)
		}
	}
	id := func(e selection) string {
		if e.exclude != "" {
			e.pattern += fmt.Sprint(" ", fingerprintOf([]byte(e.exclude)).Sum)
		}
		return fmt.Sprint(patternsID, s.store.epoch(), e.pattern)
	}
	for _, e := range s.scanned {
		if !slices.Contains(s.stored, e) {
			changed = append(changed, position{Epoch: s.store.epoch(), ID: id(e), Path: e.pattern, Exclude: e.exclude})
		}
	}
	for _, e := range s.stored {
		if !slices.Contains(s.scanned, e) {
			forgotten = append(forgotten, id(e))
		}
	}
	if err := s.store.set(changed, forgotten); err != nil {
		s.failed(fmt.Errorf("save the positions: %w", err))
		return
	}
	s.dirty, s.forgotten, s.stored = map[*stream]bool{}, map[*stream]bool{}, s.scanned
}

// CheckState returns the error that a start would get from reading the state file at path.
func CheckState(path string) error {
	if _, err := readState(path); err != nil {
		return fmt.Errorf("source.file: load positions: %w", err)
	}
	return nil
}

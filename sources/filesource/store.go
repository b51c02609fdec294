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

// store keeps the positions as the progress of writers in the log, one for each stream.
type store struct {
	log   sources.Log
	owner string
	file  *stateFile
	path  string // of file
}

func (s store) epoch() int64 { return s.file.Looked.UnixNano() }

func (s store) progress(p position) wab.Progress {
	if p.Name == p.Real {
		p.Name = ""
	}
	if p.Real == p.Path {
		p.Real = ""
	}
	value, _ := cbor.Marshal(p) // cannot fail
	return wab.Progress{Writer: wab.NewWriter(s.owner, p.ID), Number: p.number, Value: string(value)}
}

// append stores records, which end at the position of st. oldest means that no earlier ones await their ack.
func (s store) append(st *stream, records [][]byte, oldest bool) (wait func() error, err error) {
	p, progress := &st.position, s.progress(st.position)
	log, ok := st.input.Log.(sources.NumberedLog)
	if !ok {
		if err = sources.Store(st.input.Log, records...); err == nil {
			s.file.Streams[p.ID], s.file.dirty = []byte(progress.Value), true
		}
		return func() error { return nil }, err
	}
	r, err := log.AppendNumbered(wab.Numbering{
		Writer: progress.Writer, First: p.number + 1 - uint64(len(records)), Oldest: oldest, Value: progress.Value,
	}, 0, record.Durable, records...)
	return r.Wait, err
}

// set stores positions without records, and forgets others.
func (s store) set(changed []position, forgotten []string) error {
	if log, ok := s.log.(sources.NumberedLog); ok {
		all := make([]wab.Progress, 0, len(changed)+len(forgotten))
		for _, p := range changed {
			all = append(all, s.progress(p))
		}
		for _, id := range forgotten {
			all = append(all, wab.Progress{Writer: wab.NewWriter(s.owner, id)})
		}
		if len(all) == 0 {
			return nil
		}
		return log.SetProgress(all...)
	}
	for _, p := range changed {
		s.file.Streams[p.ID], s.file.dirty = []byte(s.progress(p).Value), true
	}
	for _, id := range forgotten {
		s.file.dirty = true
		delete(s.file.Streams, id)
	}
	if !s.file.dirty {
		return nil
	}
	return s.file.write(s.path)
}

// positions returns the stored positions of all epochs.
func (s store) positions() (all []position, err error) {
	var stored []wab.Progress
	if log, ok := s.log.(sources.NumberedLog); ok {
		stored = log.Progress(s.owner)
	} else {
		for value := range maps.Values(s.file.Streams) {
			stored = append(stored, wab.Progress{Value: string(value)})
		}
	}
	decoder, _ := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode() // file names are any bytes
	for _, progress := range stored {
		p := position{number: progress.Number}
		if err := decoder.Unmarshal([]byte(progress.Value), &p); err != nil || p.State > missing ||
			uint(p.Glimpse.Len) > tailBytes ||
			p.Head.Len < 0 || p.Head.Len > headBytes || p.Tail.Len < 0 || int64(p.Tail.Len) > min(p.Offset, tailBytes) {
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
	s.store = store{log: log, owner: "source.file " + filepath.Base(s.set.State), file: file, path: s.set.State}
	stored, err := s.store.positions()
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
		}
	}
	if s.stored, s.began = s.scanned, time.Now(); len(s.scanned) > 0 {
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

package filesource

import (
	"maps"
	"slices"

	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// progressLog stores records, and the progress of streams by their IDs.
type progressLog interface {
	// append stores records that end at p. oldest means that no earlier ones await their ack.
	append(id string, p wab.Progress, records [][]byte, oldest bool) (wait func() error, err error)
	// set stores progress without records. An empty value forgets a stream.
	set(changes map[string]wab.Progress) error
	all() []wab.Progress
}

func (s store) progressLogOf(log sources.Log) progressLog {
	if numbered, ok := log.(sources.NumberedLog); ok {
		return inLog{numbered, s.owner}
	}
	return inStateFile{log, s.file, s.path}
}

// inLog stores progress in the same write as its records. The daemon always uses it.
type inLog struct {
	log   sources.NumberedLog
	owner string
}

func (l inLog) append(_ string, p wab.Progress, records [][]byte, oldest bool) (func() error, error) {
	n := wab.Numbering{Writer: p.Writer, First: p.Number + 1 - uint64(len(records)), Oldest: oldest, Value: p.Value}
	receipt, err := l.log.AppendNumbered(n, 0, record.Durable, records...)
	return receipt.Wait, err
}

func (l inLog) set(changes map[string]wab.Progress) error {
	if len(changes) == 0 {
		return nil
	}
	return l.log.SetProgress(slices.Collect(maps.Values(changes))...)
}

func (l inLog) all() []wab.Progress { return l.log.Progress(l.owner) }

// inStateFile serves a program whose log cannot store progress. It saves the progress with each scan, so a
// crash repeats lines.
type inStateFile struct {
	log  sources.Log
	file *stateFile
	path string
}

func (f inStateFile) append(id string, p wab.Progress, records [][]byte, _ bool) (func() error, error) {
	if err := sources.Store(f.log, records...); err != nil {
		return nil, err
	}
	f.note(id, p)
	return func() error { return nil }, nil
}

func (f inStateFile) set(changes map[string]wab.Progress) error {
	for id, p := range changes {
		f.note(id, p)
	}
	if !f.file.dirty {
		return nil
	}
	return f.file.write(f.path)
}

func (f inStateFile) note(id string, p wab.Progress) {
	f.file.dirty = true
	if p.Value == "" {
		delete(f.file.Streams, id)
	} else {
		f.file.Streams[id] = []byte(p.Value)
	}
}

func (f inStateFile) all() (all []wab.Progress) {
	for _, value := range f.file.Streams {
		all = append(all, wab.Progress{Value: string(value)})
	}
	return all
}

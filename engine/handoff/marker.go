package handoff

import (
	"errors"
	"math/big"
	"slices"
	"strings"

	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

const markerPrefix = "handoff-"

// marker is an empty file in the data directory. It names a backlog that this directory owns, so that a restart
// continues the backlog instead of leaving it to be delivered a second time. Nothing else depends on it: a missing
// marker causes only duplicates, and a copier verifies each object that a marker leads it to.
type marker struct {
	backlog backlogName
	// sources has a bit for each source that the sink took when the backlog was written. A sink that has lost one of them
	// skips records of the backlog, so its cursor no longer proves that they are finished.
	sources *big.Int
}

func bitsOf(sources []record.Source) *big.Int {
	bits := new(big.Int)
	for _, source := range sources {
		bits.SetBit(bits, int(source), 1)
	}
	return bits
}

func (m marker) fileName() string { return markerPrefix + string(m.backlog) + "." + m.sources.Text(16) }

func parseMarker(fileName string) (marker, bool) {
	rest := strings.TrimPrefix(fileName, markerPrefix)
	dot := strings.LastIndex(rest, ".")
	if dot < 0 {
		return marker{}, false
	}
	sources, isNumber := new(big.Int).SetString(rest[dot+1:], 16)
	m := marker{backlog: backlogName(rest[:dot]), sources: sources}
	_, isBacklog := m.backlog.sink()
	return m, isNumber && isBacklog && m.fileName() == fileName
}

// hasOnly reports whether the marker's sources are among the given ones.
func (m marker) hasOnly(sources *big.Int) bool {
	return new(big.Int).AndNot(m.sources, sources).Sign() == 0
}

func (m marker) write(data vfs.FS) error {
	return vfs.WriteFile(data, m.fileName(), func(vfs.File) error { return nil })
}

func (m marker) remove(data vfs.FS) error { return vfs.RemoveAny(data, m.fileName()) }

// listMarkers returns all markers, those of one sink in the order of their age.
func listMarkers(data vfs.FS) ([]marker, error) {
	entries, err := data.ReadDir(".")
	var all []marker
	for _, e := range entries {
		if m, isMarker := parseMarker(e.Name); isMarker && e.Mode.IsRegular() {
			all = append(all, m)
		}
	}
	slices.SortFunc(all, func(a, b marker) int { return strings.Compare(a.fileName(), b.fileName()) })
	return all, err
}

// removeMarkers leaves the backlogs of some markers for any weir to adopt.
func removeMarkers(data vfs.FS, markers []marker) (err error) {
	for _, m := range markers {
		err = errors.Join(err, m.remove(data))
	}
	return err
}

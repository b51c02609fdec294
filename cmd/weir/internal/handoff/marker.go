package handoff

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/wab/vfs"
)

// A marker is an empty file in the data directory. Its name is that of a backlog which this directory owns, so that a
// restart continues the backlog instead of leaving it to be delivered a second time. Nothing else depends on it: a
// missing marker causes only duplicates, and a copier verifies each object that a marker leads it to.

const markerPrefix = "handoff-"

// markerName includes a digest of the sink's sources. After a change of those, the sink may skip records that are in
// the backlog, so its cursor no longer proves that they are finished.
func markerName(backlog backlogName, sources uint64) string {
	return fmt.Sprintf("%s%s.%08x", markerPrefix, backlog, sources)
}

func writeMarker(data vfs.FS, name string) error {
	return vfs.WriteFile(data, name, func(vfs.File) error { return nil })
}

// listMarkers returns the names of all markers, sorted.
func listMarkers(data vfs.FS) ([]string, error) {
	entries, err := data.ReadDir(".")
	var names []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name, markerPrefix) && e.Mode.IsRegular() {
			names = append(names, e.Name)
		}
	}
	slices.Sort(names)
	return names, err
}

// findMarked returns the newest backlog that one of the markers names for a sink.
func findMarked(markers []string, sink SinkID, sources uint64) (backlogName, bool) {
	for _, marker := range slices.Backward(markers) {
		name := backlogOfMarker(marker)
		if of, _ := name.sink(); of == sink && marker == markerName(name, sources) {
			return name, true
		}
	}
	return "", false
}

func backlogOfMarker(marker string) backlogName {
	name := strings.TrimPrefix(marker, markerPrefix)
	return backlogName(name[:max(strings.LastIndex(name, "."), 0)])
}

// removeOtherMarkers removes the markers that no copier continues. Their backlogs are then anybody's to adopt.
func removeOtherMarkers(data vfs.FS, markers, continued []string) (err error) {
	for _, marker := range markers {
		_, isValid := backlogOfMarker(marker).sink()
		if isValid && !slices.Contains(continued, marker) {
			err = errors.Join(err, vfs.RemoveAny(data, marker))
		}
	}
	return err
}

package datadir

import (
	"encoding/json"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"github.com/weir-agent/weir/wab/record"
)

// RoutesFile is the file in the data directory that says which route each number in the log stands for.
const RoutesFile = "routes.json"

// PayloadSources returns the sources whose records are stored exactly as a sink gets them. The others need package
// opening. hasOthers is false if the daemon has had no source but its socket. dir is the data directory.
func PayloadSources(dir string) (plain record.SourceSet, hasOthers bool) {
	const socket = 0
	text, err := os.ReadFile(filepath.Join(dir, RoutesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return record.SetOf(socket), false
	}
	var stored struct {
		Routes []struct{ Form string }
	}
	if err != nil || json.Unmarshal(text, &stored) != nil {
		return record.SetOf(socket), true
	}
	sources := []record.Source{socket}
	for n, route := range stored.Routes[:min(len(stored.Routes), math.MaxUint8+1)] {
		if route.Form == "payload" || route.Form == "file" { // opening.Payload and opening.FileLine
			sources = append(sources, record.Source(n))
		}
	}
	return record.SetOf(sources...), true
}

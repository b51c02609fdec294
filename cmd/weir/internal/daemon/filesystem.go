package daemon

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/system/filesystem"
	"github.com/weir-agent/weir/internal/system/unixsocket"
)

func (disk *storage) describeFileSystem() admin.FileSystem {
	return admin.FileSystem{Type: string(disk.fileSystem), Caveat: disk.ackCaveat}
}

// withSocketSettings names the settings of both sockets if a mount has refused one. By default, they share a directory.
func withSocketSettings(err error) error {
	if errors.Is(err, unixsocket.ErrMount) {
		return fmt.Errorf("%w; weir's own sockets are socket.path and admin.socket, and the data can stay where it is",
			err)
	}
	return err
}

// findTemporaryOutputs logs and remembers the file sinks whose output a restart deletes. The status cannot look for
// itself, because a mount may hang.
func (set *sinkSet) findTemporaryOutputs(cfg *config.Config) {
	hints := map[string][]string{}
	dataDir, _ := filepath.Abs(cfg.WAB.Dir) // fails only without a working directory
	for _, s := range cfg.AllSinks() {
		if s.Type != "file" {
			continue
		}
		file, _ := filepath.Abs(s.Target())
		place := filesystem.Temporary(file)
		if place == "" || filepath.Dir(file) == dataDir { // that has its own warning
			continue
		}
		hint := fmt.Sprintf("The output %s is %s. To keep the delivered records, set sink.file.path to persistent "+
			"storage", file, place)
		hints[s.Name] = []string{hint}
		set.unlimited.Warn("a sink may not deliver as intended", "sink", s.Name, "hint", hint)
	}
	set.temporaryOutputs.Store(&hints)
}

// pathHints returns the hints about the files and sockets of a sink.
func (set *sinkSet) pathHints(sink, lastError string) (all []string) {
	if hints := set.temporaryOutputs.Load(); hints != nil {
		all = append(all, (*hints)[sink]...)
	}
	// Any other path in an error may be the endpoint's own.
	if advice := set.sandbox.Advice(lastError); advice != "" && strings.Contains(lastError, "dial unix") {
		all = append(all, "The sink cannot reach its socket, because "+advice)
	}
	return all
}

// unmountedHints is no condition, because a volume that was read to its end may have been unmounted for good.
func unmountedHints(mountPoints []string) (all []string) {
	for _, point := range mountPoints {
		all = append(all, "The volume at "+point+" is not mounted. Its tailed files resume when it returns. If it "+
			"never will, remove that directory")
	}
	return all
}

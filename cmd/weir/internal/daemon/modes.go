package daemon

import (
	"log/slog"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/storage/userdir"
	"github.com/weir-agent/weir/internal/system/ownfiles"
	"github.com/weir-agent/weir/internal/system/unixsocket"
)

// repairModes takes back the permissions that other users have gained on weir's files, as they do with each mount of
// a Kubernetes volume that has an fsGroup. It changes nothing, and fails, if another process has the data directory.
func repairModes(cfg *config.Config, log *slog.Logger) error {
	return userdir.WhileLocked(cfg.WAB.Dir, func() { ownfiles.Tighten(log, "wab.dir", cfg.OwnFiles()) })
}

// warnOfClosedSocket logs a directory that keeps out the users whom socket.mode lets in.
func warnOfClosedSocket(cfg *config.Config, log *slog.Logger) {
	if cfg.Socket.Mode == unixsocket.ModeOwner {
		return
	}
	if err := unixsocket.IgnoredMode(cfg.Socket.Path, cfg.Socket.Mode); err != nil {
		log.Warn("other users cannot connect to the socket, whatever socket.mode says", "error", err)
	}
	if dir := unixsocket.ClosedDir(cfg.Socket.Path); dir != "" {
		log.Warn("other users cannot reach the socket by this path, whatever socket.mode says, because they may not "+
			"enter a directory; set socket.path to a path outside it", "directory", dir)
	}
}

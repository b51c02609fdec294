//go:build linux || darwin || freebsd || windows

package filesystem

import "log/slog"

// Warn logs what an ack is worth, if a sync may not be durable on the file system of the data directory. key is the
// setting that names the directory.
func Warn(log *slog.Logger, key, dir string) {
	if caveat := AckCaveat(dir); caveat != "" {
		on := Of(dir)
		log.Warn("the data directory is on "+on.String()+", where "+caveat, "setting", key, "file_system", string(on))
	}
}

// Package service holds the process-level code that the weir and weida daemons share: signals,
// logging and service manager notifications.
package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/wab/vfs"
)

// OnHangup calls reload for each SIGHUP until ctx is done. The returned function waits for the
// handler to exit.
func OnHangup(ctx context.Context, reload func()) (wait func()) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer signal.Stop(hangups)
		for {
			select {
			case <-hangups:
				reload()
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() { <-ended }
}

// LogSettings is the [log] section.
type LogSettings struct{ Level, Format string }

// Declare declares the settings.
func (o *LogSettings) Declare(s *setting.Section) {
	s.Choice("level", &o.Level, "debug, info, warn or error.", "info", "debug", "warn", "error").
		Short("log-level", "").Reloads()
	s.Choice("format", &o.Format, "text or json.", "text", "json")
}

// NewLogger returns a logger that writes the given format, "json" or "text".
func NewLogger(w io.Writer, format string, level slog.Leveler) *slog.Logger {
	options := &slog.HandlerOptions{Level: level}
	if format == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

// SetLevel sets level by name. The name must already have been validated.
func SetLevel(level *slog.LevelVar, name string) {
	_ = level.UnmarshalText([]byte(name))
}

// InUse replaces the error for a locked data directory with one that tells the user what to do. It
// returns other errors unchanged.
func InUse(err error, program, dir string) error {
	if !errors.Is(err, vfs.ErrLocked) {
		return err
	}
	return fmt.Errorf("data directory %s: another %s is running on it; stop it, or choose another directory "+
		"with --data-dir",
		dir, program)
}

// LogWarnings logs what the loader of a configuration has warned about.
func LogWarnings(log *slog.Logger, warnings []string) {
	for _, text := range warnings {
		log.Warn("check the configuration", "problem", text)
	}
}

// Package stall names the closing of a connection that no longer carries data (docs/weida-protocol.md, "Stalls").
package stall

import (
	"context"
	"log/slog"
)

const (
	// Reason is the text with which the connection is closed, and by which the peer recognizes a stall.
	Reason = "the peer responds but acknowledges no data; the path's MTU may have shrunk"
	// Message is what both sides log.
	Message = "weida connection closed because it has stalled"
)

// OnlyStalls returns a logger for weida.Options that passes stalls to log, and nothing else. The library also logs
// each connection and each error of a peer, with which a client could flood the output.
func OnlyStalls(log *slog.Logger) *slog.Logger {
	if log == nil {
		return nil
	}
	return slog.New(filter{log.Handler()})
}

type filter struct{ next slog.Handler }

func (f filter) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && f.next.Enabled(ctx, level)
}

func (f filter) Handle(ctx context.Context, r slog.Record) error {
	if r.Message != Message {
		return nil
	}
	return f.next.Handle(ctx, r)
}

func (f filter) WithAttrs(attrs []slog.Attr) slog.Handler { return filter{f.next.WithAttrs(attrs)} }

func (f filter) WithGroup(name string) slog.Handler { return filter{f.next.WithGroup(name)} }

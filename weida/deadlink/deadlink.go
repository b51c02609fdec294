// Package deadlink names the closing of a connection that no longer carries data (docs/weida/protocol.md, "Stalls").
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
package deadlink

import (
	"context"
	"log/slog"
	"sync/atomic"
)

const (
	// Reason is the text with which the connection is closed, and by which the peer recognizes a stall.
	Reason = "the peer responds but acknowledges no data; the path's MTU may have shrunk"
	// Message is what both sides log.
	Message = "weida connection closed because it has stalled"

	// Replaced is what a dialling side logs when its peer answers on a new connection, but not on the old one. That
	// is how a stall looks to a sender whose data holds up its keep-alives.
	Replaced       = "weida connection replaced because only a new one gets through"
	ReplacedReason = "the peer has restarted or moved, or the path's MTU may have shrunk"
)

// OnlyStalls returns a logger for weida.Options that passes stalls to log, and nothing else. The library also logs
// each connection and each error of a peer, with which a client could flood the output.
func OnlyStalls(log *slog.Logger) *slog.Logger {
	if log == nil {
		return nil
	}
	return slog.New(filter{log.Handler})
}

// OnlyStallsLater is like OnlyStalls for a logger that is set after the runtime has been made. Until then, it
// discards everything.
func OnlyStallsLater(log *atomic.Pointer[slog.Logger]) *slog.Logger {
	return slog.New(filter{func() slog.Handler {
		if l := log.Load(); l != nil {
			return l.Handler()
		}
		return slog.DiscardHandler
	}})
}

type filter struct{ next func() slog.Handler }

func (f filter) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && f.next().Enabled(ctx, level)
}

func (f filter) Handle(ctx context.Context, r slog.Record) error {
	if r.Message != Message && r.Message != Replaced {
		return nil
	}
	return f.next().Handle(ctx, r)
}

func (f filter) WithAttrs(attrs []slog.Attr) slog.Handler {
	return filter{func() slog.Handler { return f.next().WithAttrs(attrs) }}
}

func (f filter) WithGroup(name string) slog.Handler {
	return filter{func() slog.Handler { return f.next().WithGroup(name) }}
}

package outboxsource

import (
	"log/slog"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
)

// Host is what the source needs from the daemon.
type Host struct {
	// Name is that of the source, and Hostname that of the machine.
	Name, Hostname string
	Copies         *tracking.Source
	Logger         *slog.Logger
	// StopTimeout returns how long a stop may take.
	StopTimeout func() time.Duration
	// OrderColumns returns what the order keys of the source's sinks need. A reload can change that.
	OrderColumns func() []OrderColumn
}

// OrderColumn is a column that the order key of a sink reads, as {header.Name} without a fallback.
type OrderColumn struct {
	Name          string
	Sink, Setting string
}

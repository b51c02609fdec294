package daemon

import (
	"context"

	"github.com/weir-agent/weir/cmd/internal/httpadmin"
	"github.com/weir-agent/weir/cmd/internal/service"
)

// outside is what the daemon shows to operators, monitors and the service manager.
type outside struct {
	loggers

	notify service.Notifier
	admin  *httpadmin.Server
	// stopMetrics flushes and stops the OTLP exporter. It is nil if there is none.
	stopMetrics func(context.Context) error
}

// notifyState reports state to the service manager. A failure is only logged.
func (out *outside) notifyState(state string) {
	if err := out.notify.Send(state); err != nil {
		out.log.Warn("cannot notify the service manager", "state", state, "error", err)
	}
}

package daemon

import (
	"log/slog"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
)

// CheckDescriptors returns the error with which New would refuse the open file limit of this process.
func CheckDescriptors(cfg config.Config) error {
	quiet := inputs{loggers: loggers{log: slog.New(slog.DiscardHandler)}}
	return quiet.reserveDescriptors(cfg)
}

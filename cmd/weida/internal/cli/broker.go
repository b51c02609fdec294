//go:build linux || darwin

package cli

import (
	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weida/internal/brokerd"
	"github.com/weir-agent/weir/cmd/weida/internal/queuecmd"
)

// brokerCommands returns the broker's commands. Its log is supported only on Linux and macOS.
func brokerCommands() []*cobra.Command {
	queue, connector := queuecmd.Command(), newConnector()
	return append([]*cobra.Command{brokerd.Command(), queue, connector}, clusterCommands(queue, connector)...)
}

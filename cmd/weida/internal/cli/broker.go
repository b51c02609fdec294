//go:build linux || darwin

package cli

import (
	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weida/internal/brokerd"
)

// brokerCommands returns the broker's commands. Its log is supported only on Linux and macOS.
func brokerCommands() []*cobra.Command {
	queue, connector := newQueue(), newConnector()
	return append([]*cobra.Command{brokerd.Command(), queue, connector}, clusterCommands(queue, connector)...)
}

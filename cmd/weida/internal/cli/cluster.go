//go:build cluster && (linux || darwin)

package cli

import (
	"github.com/spf13/cobra"
)

// clusterCommands adds the cluster subcommands to `weida queue` and `weida connector`, and returns the
// top-level cluster commands.
func clusterCommands(queue, connector *cobra.Command) []*cobra.Command {
	addQueueCommands(queue)
	addConnectorCommands(connector)
	return nodeCommands()
}

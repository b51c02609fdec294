//go:build cluster && (linux || darwin)

package cli

import (
	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weida/internal/clustercmd"
)

// clusterCommands adds the cluster subcommands to `weida queue` and `weida connector`, and returns the
// top-level cluster commands.
func clusterCommands(queue, connector *cobra.Command) []*cobra.Command {
	clustercmd.AddTo(queue)
	clustercmd.AddConnectorCommands(connector)
	return clustercmd.Commands()
}

package cli

import (
	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/internal/system/socketpath"
	"github.com/weir-agent/weir/internal/system/unixsocket"
)

// newShareSocket returns the command that weir.socket runs. It reads nothing else of the configuration, because that
// may need the variables and credentials of the service.
func newShareSocket() *cobra.Command {
	return &cobra.Command{
		Use: "share-socket FILE", Short: "Apply socket.mode and socket.group before the daemon starts", Hidden: true,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			socket := socketpath.SettingsIn(args[0])
			if socket.Path == "" || socket.Mode == "" || socket.Mode == unixsocket.ModeOwner {
				return nil
			}
			return unixsocket.ShareAt(socket.Path, socket.Mode, socket.Group)
		},
	}
}

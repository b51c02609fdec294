// Package cli implements the weida command. Results go to stdout and everything else to stderr.
package cli

import (
	"fmt"
	"io"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/weida/wire"
)

// Main runs the command line and returns the exit status.
func Main(args []string, in io.Reader, out, errOut io.Writer) int {
	// Turn a closed pipe into a write error, so that the command can shut down cleanly.
	signal.Ignore(syscall.SIGPIPE)
	root := New()
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	return exitStatus(command.Run(root, args, errOut))
}

// New returns the root command. All commands use cobra's input and output streams.
func New() *cobra.Command {
	root := &cobra.Command{
		Use:   "weida",
		Short: "Send and receive messages over streams",
		Long: "weida sends and receives messages from the shell, between machines over QUIC (weida://) or " +
			"HTTPS (web://), and within one over a Unix socket (weida+unix://) or, on Windows, a named pipe " +
			"(weida+pipe://).\n\n" +
			"A server prints the address to pass to the client command.",
	}
	root.AddCommand(newServe(), newSend(), newRequest(), newSub(), newIdentity(), newToken())
	protocol := uint64(wire.Version)
	command.AddVersion(root, fmt.Sprintf("protocol version %d", protocol), &protocol)
	root.AddCommand(brokerCommands()...)
	return root
}

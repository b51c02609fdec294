// Package cli is weir's command line. Commands have the form "weir noun verb". Results go to stdout
// and everything else to stderr.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/setting"
)

// streams are a command's standard streams.
type streams struct {
	in       io.Reader
	out, err io.Writer
}

// Main runs the command line and returns the exit status.
func Main(args []string, in io.Reader, out, errOut io.Writer) int {
	adaptToVolume(imageVolume, os.Geteuid())
	return command.Status(command.Run(newRoot(streams{in: in, out: out, err: errOut}), args, errOut))
}

// Root returns the root command, for generating documentation.
func Root() *cobra.Command {
	return newRoot(streams{in: os.Stdin, out: os.Stdout, err: os.Stderr})
}

func newRoot(s streams) *cobra.Command {
	root := &cobra.Command{
		Use:   "weir",
		Short: "A durable local write-ahead buffer",
		Long: "weir keeps records safe on local disk until a sink has them.\n\nStart it with `weir run` and push " +
			"with `weir push`.",
	}
	root.SetIn(s.in)
	root.SetOut(s.out)
	root.SetErr(s.err)
	root.AddCommand(newRun(s), newPush(s), newHealth(s), newStatus(s), newOpen(s), newReceive(s),
		configuration.Command(),
		newDrain(s), newSink(s), newReload(s), newSegment(s), newDeadletter(s), newQuarantine(s), newKey(s),
		newName(s), newWhere(s), newAcknowledge(s))
	command.AddVersion(root, "wire version 1", nil)
	return root
}

// address holds the flags that locate the daemon's socket.
type address struct {
	socket string
	wait   time.Duration
}

// flags adds --socket, --data-dir, --config and --wait. The socket defaults to WEIR_SOCKET, to that of
// WEIR_CONFIG, or else to that of the packaged daemon or an unconfigured weir run.
func (a *address) flags(cmd *cobra.Command) {
	def := os.Getenv("WEIR_SOCKET")
	if def == "" {
		def = "weir-data/weir.sock"
		if usePackaged() {
			def = packagedSocket
		}
		cmd.PreRun = a.followConfigVariable
	}
	f := cmd.Flags()
	f.StringVar(&a.socket, "socket", def, "path of the daemon's socket (default from WEIR_SOCKET)")
	f.Func("data-dir", "the daemon's data directory, if the socket is in it", func(dir string) error {
		a.socket = filepath.Join(dir, "weir.sock")
		return nil
	})
	f.Func("config", "the daemon's configuration file, which says where the socket is", func(file string) error {
		cfg, err := config.LoadWithoutDelivery(setting.Source{File: file, Env: os.Environ()})
		a.socket = cfg.Socket.Path
		return err
	})
	cmd.MarkFlagsMutuallyExclusive("socket", "data-dir", "config")
	f.DurationVar(&a.wait, "wait", 0, "how long to wait for the daemon to start")
}

// followConfigVariable takes the socket from the file in WEIR_CONFIG, unless a flag has named it or the
// default one exists. A producer may have that variable without the right to read the file, so that is no error.
func (a *address) followConfigVariable(cmd *cobra.Command, _ []string) {
	file := os.Getenv("WEIR_CONFIG")
	if file == "" || slices.ContainsFunc([]string{"socket", "data-dir", "config"}, cmd.Flags().Changed) {
		return
	}
	if _, err := os.Stat(a.socket); err == nil { // earlier releases pushed to that one
		return
	}
	if cfg, err := config.LoadWithoutDelivery(setting.Source{File: file, Env: os.Environ()}); err == nil {
		a.socket = cfg.Socket.Path
	}
}

const socketAccess = "this user may not connect: join the socket's group, or see socket.group and socket.mode"

// dialHint returns what to do about a failure to connect. denied is the advice if it was not permitted.
func dialHint(err error, denied string) error {
	if errors.Is(err, fs.ErrPermission) {
		return errors.New(denied)
	}
	if errors.Is(err, syscall.EINVAL) {
		return errors.New("the path is too long for a socket: change to a directory near it, and give a relative path")
	}
	return errNotRunning
}

// pollInterval is how often a waiting command polls the daemon.
const pollInterval = 20 * time.Millisecond

// waitHealthy waits up to a.wait for the daemon to pass a health check.
func (a *address) waitHealthy(ctx context.Context, c *weir.Client) error {
	err := c.Health(ctx)
	for begun := time.Now(); err != nil && time.Since(begun) < a.wait && ctx.Err() == nil; err = c.Health(ctx) {
		time.Sleep(pollInterval)
	}
	dial, failed := errors.AsType[*net.OpError](err)
	switch {
	case failed && dial.Op == "dial":
		return fmt.Errorf("socket %s: %w: %w", a.socket, err, dialHint(err, socketAccess))
	case err != nil: // something answered, or a certificate is at fault
		return fmt.Errorf("socket %s: %w", a.socket, err)
	}
	return nil
}

package cli

import (
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/outage"
)

func newFailover(out io.Writer) *cobra.Command {
	var program string
	var stops int
	var kill bool
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Stop the nodes of a weida cluster in turn and measure how long producers and consumers wait",
		Args:  cobra.NoArgs,
	}
	cmd.Flags().StringVar(&program, "weida", "bin/weida", "the binary to run, built with -tags cluster")
	cmd.Flags().IntVar(&stops, "stops", 21, "number of stops")
	cmd.Flags().BoolVar(&kill, "kill", false, "kill the queue's owner each time instead of stopping nodes gracefully")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var publish, deliver time.Duration
		signal := syscall.SIGTERM
		if kill {
			signal = syscall.SIGKILL
		}
		err := outage.Failover(cmd.Context(), program, signal, stops, func(s outage.Stop) {
			publish, deliver = max(publish, s.Publish), max(deliver, s.Deliver)
			fmt.Fprintf(out, "n%d stopped in %4d ms (owner: %5t): a confirm took up to %4d ms, a delivery %4d ms; %d "+
				"requests were retried; timers were up to %3d ms late\n", s.Node, s.Took.Milliseconds(), s.Owner,
				s.Publish.Milliseconds(), s.Deliver.Milliseconds(), s.Failed, s.Late.Milliseconds())
		})
		fmt.Fprintf(out, "longest: a confirm %d ms, a delivery %d ms\n", publish.Milliseconds(), deliver.Milliseconds())
		return err
	}
	return cmd
}

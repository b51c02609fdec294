package cli

import (
	"fmt"
	"io"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/outage"
)

func newOutage(out io.Writer) *cobra.Command {
	var program, svg string
	cmd := &cobra.Command{
		Use:   "outage",
		Short: "Measure the request rate of two weida servers while one is killed or stopped, then restarted",
		Args:  cobra.NoArgs,
	}
	cmd.Flags().StringVar(&program, "weida", "bin/weida", "weida binary for the servers")
	cmd.Flags().StringVar(&svg, "svg", "", "write a plot to this file")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var runs []outage.Run
		for _, end := range []struct {
			name   string
			signal syscall.Signal
		}{{"One of two servers is killed", syscall.SIGKILL}, {"One of two servers stops gracefully", syscall.SIGTERM}} {
			run, err := outage.Measure(cmd.Context(), program, end.name, end.signal)
			if err != nil {
				return err
			}
			runs = append(runs, run)
			fmt.Fprintf(out, "%s: %d requests failed; replies per %v: %v\n", run.Name, run.Failed, outage.Bucket,
				run.Answered)
		}
		return writeChart(svg, func(w io.Writer) error { return outage.Plot(w, runs) })
	}
	return cmd
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
)

func newLatency(out io.Writer) *cobra.Command {
	var c common
	var rates []float64
	var svg string
	cmd := &cobra.Command{
		Use:   "latency",
		Short: "Measure ack latency at fixed rates, counted from each record's scheduled time",
	}
	c.flags(cmd)
	cmd.Flags().Float64SliceVar(&rates, "rates", []float64{1000, 3000, 10_000, 30_000, 100_000, 200_000, 300_000},
		"records per second")
	cmd.Flags().StringVar(&svg, "svg", "", "write a plot to this file")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		dir, remove, err := c.workDir()
		if err != nil {
			return err
		}
		defer remove()
		d, err := proc.Start(cmd.Context(), c.weir, filepath.Join(dir, "data"), "--sink", "discard", "--log-level",
			"error")
		if err != nil {
			return err
		}
		var cases []benchCase
		for _, rate := range rates {
			run := func(ctx context.Context, _ string) (report.Sample, error) {
				r, err := c.atRate(ctx, d.Socket, rate)
				return report.Sample{Result: r}, err
			}
			cases = append(cases, benchCase{fmt.Sprintf("%.0f a second", rate), run})
		}
		rep, err := c.runAll(cmd.Context(), "latency, durable, 4 connections, open loop", cases)
		if err := errors.Join(err, d.Stop()); err != nil {
			return err
		}
		if err := c.print(out, rep); err != nil {
			return err
		}
		return writeChart(svg, rep.Plot)
	}
	return cmd
}

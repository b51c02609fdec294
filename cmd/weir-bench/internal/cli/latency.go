package cli

import (
	"fmt"
	"io"
	"path/filepath"
	"time"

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
		rep := report.New("latency, durable, 4 connections, open loop", time.Now())
		rep.RecordBytes = c.bytes
		for range c.passes {
			for _, rate := range rates {
				r, err := c.atRate(cmd.Context(), d.Socket, rate)
				if err != nil {
					return err
				}
				rep.Add(fmt.Sprintf("%.0f a second", rate), report.Sample{Result: r})
			}
		}
		if err := d.Stop(); err != nil {
			return err
		}
		if err := c.print(out, rep); err != nil {
			return err
		}
		return writeChart(svg, rep.Plot)
	}
	return cmd
}

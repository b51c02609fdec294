package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/wab/record"
)

func newMemory(out io.Writer) *cobra.Command {
	var c common
	var rates []float64
	var svg string
	cmd := &cobra.Command{
		Use:   "memory",
		Short: "Measure resident memory when idle, and its peak at fixed rates",
	}
	c.flags(cmd)
	cmd.Flags().Float64SliceVar(&rates, "rates", []float64{0, 1000, 100_000, 500_000}, "records per second; 0 is idle")
	cmd.Flags().StringVar(&svg, "svg", "", "write a bar chart to this file")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var cases []benchCase
		for _, rate := range rates {
			cases = append(cases, benchCase{
				fmt.Sprintf("resident MiB: %.0f acks/s", rate),
				func(ctx context.Context, dir string) (report.Sample, error) { return c.memory(ctx, dir, rate) },
			})
		}
		rep, err := c.runAll(cmd.Context(), "memory", cases)
		if err != nil {
			return err
		}
		if err := c.print(out, rep); err != nil {
			return err
		}
		return writeChart(svg, rep.MemoryBars)
	}
	return cmd
}

func (c *common) memory(ctx context.Context, dir string, rate float64) (report.Sample, error) {
	d, err := proc.Start(ctx, c.weir, filepath.Join(dir, "data"), "--sink", "discard", "--log-level", "error")
	if err != nil {
		return report.Sample{}, err
	}
	sample, err := withUsage(d.PID(), func() (load.Result, error) { return c.atRate(ctx, d.Socket, rate) })
	if err == nil && rate == 0 { // the peak would be that of startup, which touches much of the binary
		var idle proc.Usage
		idle, err = proc.UsageOf(d.PID())
		sample.PeakRSS = idle.RSS
	}
	return sample, errors.Join(err, d.Stop())
}

// atRate sends Durable records on four connections at a fixed rate. If the rate is 0, it only waits.
func (c *common) atRate(ctx context.Context, socket string, rate float64) (load.Result, error) {
	if rate > 0 {
		return load.Run(ctx, load.Options{
			Socket: socket, Connections: 4, InFlight: 1024, Batch: 1, Tier: record.Durable,
			Bytes: c.bytes, Duration: c.duration, Rate: rate,
		})
	}
	select {
	case <-ctx.Done():
	case <-time.After(c.duration):
	}
	return load.Result{Elapsed: c.duration, Latency: load.NewHistogram()}, ctx.Err()
}

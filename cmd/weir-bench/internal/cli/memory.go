package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/endpoint"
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
		Short: "Measure resident memory when idle, and its peak at fixed rates and in an outage",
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
		cases = append(cases, benchCase{"resident MiB: six sinks down, records of 15 MiB", c.outageMemory})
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

// outageMemory returns the higher peak of two runs: one that stores the records, and one after a SIGKILL.
func (c *common) outageMemory(ctx context.Context, dir string) (worst report.Sample, err error) {
	down, err := endpoint.Start(func(http.Header, []byte) int { return http.StatusBadGateway })
	if err != nil {
		return worst, err
	}
	defer down.Close()
	var text []byte
	for n := range 6 {
		text = fmt.Appendf(text, "[[sink]]\nname = \"s%d\"\ntype = \"http\"\n", n)
		text = fmt.Appendf(text, "[sink.http]\nurl = %q\nformat = \"ndjson\"\n", down.URL)
	}
	config := filepath.Join(dir, "weir.toml")
	if err := os.WriteFile(config, text, 0o600); err != nil {
		return worst, err
	}
	large := fmt.Appendf(nil, "%q", strings.Repeat("x", 15<<20))
	for _, records := range []int{8, 0} {
		d, err := proc.Start(ctx, c.weir, filepath.Join(dir, "data"), "--config", config)
		if err != nil {
			return worst, err
		}
		sample, err := withUsage(d.PID(), func() (load.Result, error) {
			client := weir.New(weir.Options{Path: d.Socket})
			defer client.Close()
			for range records {
				if err := client.Push(ctx, weir.Durable, large); err != nil {
					return load.Result{}, err
				}
			}
			return c.atRate(ctx, d.Socket, 0)
		})
		d.End(os.Kill)
		if err != nil {
			return worst, err
		}
		if sample.PeakRSS > worst.PeakRSS {
			worst = sample
		}
	}
	return worst, nil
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

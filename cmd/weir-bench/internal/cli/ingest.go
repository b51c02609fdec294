package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/baseline"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab/record"
)

func (c *common) baselines() []benchCase {
	var cases []benchCase
	for _, connections := range []int{1, 64} {
		cases = append(cases, benchCase{
			fmt.Sprintf("rtt, %d connections", connections),
			func(ctx context.Context, dir string) (report.Sample, error) {
				r, err := baseline.RTT(ctx, dir, connections, c.bytes+frame.Overhead, c.duration)
				return report.Sample{Result: r}, err
			},
		})
	}
	cases = append(cases, benchCase{
		"keys: one SHA-256 a record",
		func(ctx context.Context, _ string) (report.Sample, error) {
			return report.Sample{Result: baseline.Keys(ctx, c.bytes, c.duration)}, nil
		},
	})
	for _, waiters := range []int{1, 16, 64, 256} {
		cases = append(cases, benchCase{
			fmt.Sprintf("fsync, %d waiting", waiters),
			func(ctx context.Context, dir string) (report.Sample, error) {
				r, err := baseline.Fsync(ctx, dir, waiters, c.bytes, c.duration)
				return report.Sample{Result: r}, err
			},
		})
	}
	return cases
}

func newBaseline() *cobra.Command {
	var c common
	cmd := &cobra.Command{
		Use:   "baseline",
		Short: "Measure the machine without weir: fdatasync and a socket round trip",
	}
	c.caseFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.runAndPrint(cmd, "baseline", c.baselines())
	}
	return cmd
}

// workload describes a closed-loop load.
type workload struct {
	name        string
	tier        record.Durability
	connections int
	inFlight    int
	batch       int
}

func workloads() []workload {
	return []workload{
		{"durable, 1 producer, one at a time", record.Durable, 1, 1, 1},
		{"durable, 16 producers, one at a time", record.Durable, 16, 1, 1},
		{"durable, 64 producers, one at a time", record.Durable, 64, 1, 1},
		{"durable, 1 connection, 16 in flight", record.Durable, 1, 16, 1},
		{"durable, 1 connection, 256 in flight", record.Durable, 1, 256, 1},
		{"durable, 4 connections, 256 in flight", record.Durable, 4, 256, 1},
		{"durable, 4 connections, batches of 1000", record.Durable, 4, 4, 1000},
		{"buffered, 1 producer, one at a time", record.Buffered, 1, 1, 1},
	}
}

func newIngest() *cobra.Command {
	var c common
	cmd := &cobra.Command{
		Use:   "ingest",
		Short: "Measure ack throughput and latency for several workloads",
	}
	c.caseFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cases := append(c.baselines(), c.floors()...)
		for _, s := range workloads() {
			cases = append(cases, benchCase{s.name, func(ctx context.Context, dir string) (report.Sample, error) {
				return c.ingest(ctx, dir, s)
			}})
		}
		return c.runAndPrint(cmd, "ingest", cases)
	}
	return cmd
}

// ingest runs a workload against a fresh daemon with the discard sink.
func (c *common) ingest(ctx context.Context, dir string, s workload) (report.Sample, error) {
	d, err := proc.Start(ctx, c.weir, filepath.Join(dir, "data"), "--sink", "discard", "--log-level", "warn")
	if err != nil {
		return report.Sample{}, err
	}
	return c.measure(ctx, d, s)
}

// measure runs a workload against d and then stops d.
func (c *common) measure(ctx context.Context, d *proc.Daemon, s workload) (report.Sample, error) {
	sample, err := c.load(ctx, d.PID(), d.Socket, s)
	if err != nil {
		return sample, err
	}
	records, syncs, err := d.Commits(ctx)
	if err != nil {
		return sample, err
	}
	sample.PerSync = float64(records) / float64(max(1, syncs))
	return sample, d.Stop()
}

// load runs a workload against the server with the given pid, and measures the CPU time of both
// sides.
func (c *common) load(ctx context.Context, pid int, socket string, s workload) (report.Sample, error) {
	var own report.Sample
	sample, err := withUsage(pid, func() (r load.Result, err error) {
		own, err = withUsage(os.Getpid(), func() (load.Result, error) {
			return load.Run(ctx, load.Options{
				Socket: socket, Connections: s.connections, InFlight: s.inFlight, Batch: s.batch, Tier: s.tier,
				Bytes: c.bytes, Payloads: c.payloads, Duration: c.duration, Numbered: c.numbered, Encode: c.encode,
			})
		})
		return own.Result, err
	})
	sample.LoadCPU = own.CPU
	return sample, err
}

// withUsage calls run and adds the CPU time that process pid used meanwhile, and its peak RSS.
func withUsage(pid int, run func() (load.Result, error)) (s report.Sample, err error) {
	before, err := proc.UsageOf(pid)
	if err != nil {
		return s, err
	}
	if s.Result, err = run(); err != nil {
		return s, err
	}
	after, err := proc.UsageOf(pid)
	s.CPU, s.PeakRSS = after.CPU-before.CPU, after.PeakRSS
	return s, err
}

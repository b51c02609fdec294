package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/wab/record"
)

// recentRecords is the size of the replay that shows how long a replay takes to start.
const recentRecords = 1000

func newReplay() *cobra.Command {
	var c common
	cmd := &cobra.Command{
		Use: "replay", Short: "Compare ingest with and without retention, and a replay with normal delivery",
	}
	c.caseFlags(cmd)
	records := cmd.Flags().Int64("records", 1_000_000, "records to deliver and replay (the raw cases use a tenth)")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var cases []benchCase
		for _, s := range []workload{
			{"1 synchronous producer", record.Durable, 1, 1, 1},
			{"64 synchronous producers", record.Durable, 64, 1, 1},
			{"4 producers, 4 batches of 512 in flight", record.Durable, 4, 4, 512},
		} {
			cases = append(cases,
				c.retentionCase(s, "retention off", "retention = '0s'"),
				c.retentionCase(s, "retention growing", "retention = '24h'"),
				c.retentionCase(s, "retention at 512 MiB", "retention = '24h'\nmax_bytes = '512MiB'"),
			)
		}
		cases = append(cases,
			c.drainCase("delivery", "ndjson", *records),
			c.replayCase("replay", "ndjson", 0, *records),
			c.replayCase("the newest 1000", "ndjson", *records, recentRecords),
			c.drainCase("delivery", "raw", *records/10),
			c.replayCase("replay", "raw", 0, *records/10),
		)
		return c.runAndPrint(cmd, "replay", cases)
	}
	return cmd
}

// startDiscarding starts a weir with these lines of [wab].
func (c *common) startDiscarding(ctx context.Context, dir, settings string) (*proc.Daemon, error) {
	config := filepath.Join(dir, "weir.toml")
	if err := os.WriteFile(config, []byte("[sink]\ntype = 'discard'\n[wab]\n"+settings), 0o600); err != nil {
		return nil, err
	}
	return proc.Start(ctx, c.weir, filepath.Join(dir, "data"), "--config", config, "--log-level", "warn")
}

func (c *common) retentionCase(s workload, name, settings string) benchCase {
	return benchCase{s.name + ": " + name, func(ctx context.Context, dir string) (report.Sample, error) {
		d, err := c.startDiscarding(ctx, dir, settings)
		if err != nil {
			return report.Sample{}, err
		}
		return c.measure(ctx, d, s)
	}}
}

// replayCase retains older+records records, and times the replay of the newer ones beside the daemon.
func (c *common) replayCase(name, format string, older, records int64) benchCase {
	return benchCase{format + ": " + name, func(ctx context.Context, dir string) (report.Sample, error) {
		d, err := c.startDiscarding(ctx, dir, "retention = '24h'\nmax_bytes = '1TiB'")
		if err != nil {
			return report.Sample{}, err
		}
		defer d.End(os.Kill)
		if err := c.backlog(ctx, d, older); err != nil {
			return report.Sample{}, err
		}
		since := time.Now()
		if err := c.backlog(ctx, d, records); err != nil {
			return report.Sample{}, err
		}
		err = until(ctx, func() (bool, error) {
			left, err := d.Backlog(ctx)
			return left == 0, err
		})
		if err != nil {
			return report.Sample{}, err
		}
		return withEndpoint(dir, format, func(e *counter) (report.Sample, error) {
			return c.replay(ctx, dir, e, since, records)
		})
	}}
}

// replay times the whole command, including its startup.
func (c *common) replay(ctx context.Context, dir string, e *counter, since time.Time, records int64,
) (s report.Sample, err error) {
	cmd := exec.CommandContext(ctx, c.weir, "replay", "--data-dir", filepath.Join(dir, "data"), "--sink-url", e.URL,
		"--since", since.Format(time.RFC3339Nano))
	cmd.Env = append(os.Environ(), "WEIR_SINK_HTTP_FORMAT="+e.format)
	var messages strings.Builder
	cmd.Stderr = &messages
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return s, err
	}
	s.PeakRSS, err = waitWithPeakRSS(cmd)
	if err != nil {
		return s, fmt.Errorf("weir replay: %w: %s", err, &messages)
	}
	if arrived := e.records.Load(); arrived != records {
		return s, fmt.Errorf("weir replay sent %d of %d records", arrived, records)
	}
	s.Result = load.Result{Records: records, Elapsed: time.Since(began), Latency: load.NewHistogram()}
	s.CPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return s, nil
}

// waitWithPeakRSS polls, because the peak that wait4 reports includes the memory of the parent.
func waitWithPeakRSS(cmd *exec.Cmd) (peak int64, err error) {
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case err := <-ended:
			return peak, err
		case <-time.After(10 * time.Millisecond):
			usage, _ := proc.UsageOf(cmd.Process.Pid) // it may just have exited
			peak = max(peak, usage.PeakRSS)
		}
	}
}

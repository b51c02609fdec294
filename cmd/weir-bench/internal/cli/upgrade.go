package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/endpoint"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
)

// upgradeJob is a backlog that is stored and then delivered.
type upgradeJob struct {
	name, format string
	container    bool  // the records are the lines of a container's log, instead of pushes
	divisor      int64 // of --records, for a slow format
	failEvery    int64 // one request in so many gets 503; 0 means none
}

// jobCost is what a job takes besides time.
type jobCost struct{ requests, peakRSS, backlogBytes int64 }

func newUpgrade(out io.Writer) *cobra.Command {
	c := common{bytes: 256}
	cmd := &cobra.Command{
		Use:   "upgrade OLD_WEIR",
		Short: "Compare request counts, peak memory and disk use with those of an earlier release",
		Args:  cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&c.weir, "weir", "bin/weir", "binary to benchmark")
	cmd.Flags().StringVar(&c.dir, "dir", "", "directory on the disk to benchmark (default: current directory)")
	records := cmd.Flags().Int64("records", 200_000, "records in each backlog (the raw case uses a tenth)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *records < 10 {
			return fmt.Errorf("--records is %d; it must be at least 10", *records)
		}
		table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		fmt.Fprint(table, "job\trequests\tpeak memory, MiB\tbacklog on disk, MiB\n")
		for _, job := range []upgradeJob{
			{name: "pushes, raw", format: "raw", divisor: 10},
			{name: "pushes, ndjson", format: "ndjson", divisor: 1},
			{name: "pushes, ndjson, 1 request in 10 fails", format: "ndjson", divisor: 1, failEvery: 10},
			{name: "container logs, loki", format: "loki", divisor: 1, container: true},
		} {
			before, err := c.costOf(cmd.Context(), args[0], job, *records/job.divisor)
			if err != nil {
				return fmt.Errorf("%s, with %s: %w", job.name, args[0], err)
			}
			after, err := c.costOf(cmd.Context(), c.weir, job, *records/job.divisor)
			if err != nil {
				return fmt.Errorf("%s, with %s: %w", job.name, c.weir, err)
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", job.name, change(before.requests, after.requests, 1),
				change(before.peakRSS, after.peakRSS, 1<<20), change(before.backlogBytes, after.backlogBytes, 1<<20))
		}
		return table.Flush()
	}
	return cmd
}

func change(before, after, unit int64) string {
	return fmt.Sprintf("%d to %d (%.2f)", before/unit, after/unit, float64(after)/float64(before))
}

func (c *common) costOf(ctx context.Context, binary string, job upgradeJob, records int64) (cost jobCost, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	dir, remove, err := c.workDir()
	if err != nil {
		return cost, err
	}
	defer remove()

	var requests atomic.Int64
	server, err := endpoint.Start(func(http.Header, []byte) int {
		n := requests.Add(1)
		if job.failEvery > 0 && n%job.failEvery == 0 {
			return http.StatusServiceUnavailable
		}
		return http.StatusNoContent
	})
	if err != nil {
		return cost, err
	}
	defer server.Close()

	settings := fmt.Sprintf("[sink]\ntype = 'http'\n[sink.http]\nurl = %q\n%s\n", server.URL, settingsOf(job.format))
	log := filepath.Join(dir, "pods/shop_cart-7d9f_6f1c2a7e-0b1d-4c58-9a3e-5d2f8b7c4e10/app/0.log")
	if job.container {
		settings += fmt.Sprintf("[source.file]\ncontainer = true\npaths = [%q]\n", log)
	}
	config := filepath.Join(dir, "weir.toml")
	if err := os.WriteFile(config, []byte(settings), 0o600); err != nil {
		return cost, err
	}
	d, err := proc.Start(ctx, binary, filepath.Join(dir, "data"), "--config", config)
	if err != nil {
		return cost, err
	}
	defer d.End(os.Kill)

	cost.backlogBytes, err = storeAndDeliver(ctx, d, records, func() error {
		if job.container {
			return writeContainerLog(log, records)
		}
		return c.backlog(ctx, d, records)
	})
	if err != nil {
		return cost, err
	}
	usage, err := proc.UsageOf(d.PID())
	cost.peakRSS = usage.PeakRSS
	cost.requests = requests.Load()
	return cost, err
}

// storeAndDeliver pauses delivery until d has stored the records of produce, and returns their size on disk.
func storeAndDeliver(ctx context.Context, d *proc.Daemon, records int64, produce func() error) (int64, error) {
	awaitBacklog := func(want int64) error {
		return until(ctx, func() (bool, error) {
			n, err := d.Backlog(ctx)
			return n == want, err
		})
	}
	if err := d.Post(ctx, "/api/v1/drain/pause"); err != nil {
		return 0, err
	}
	if err := produce(); err != nil {
		return 0, err
	}
	if err := awaitBacklog(records); err != nil {
		return 0, err
	}
	_, size, err := d.BacklogSize(ctx)
	if err != nil {
		return 0, err
	}
	if err := d.Post(ctx, "/api/v1/drain/resume"); err != nil {
		return 0, err
	}
	return size, awaitBacklog(0)
}

func writeContainerLog(path string, lines int64) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	var text bytes.Buffer
	now := time.Now().UTC().Format(time.RFC3339Nano)
	for i := range lines {
		fmt.Fprintf(&text, "%s stdout F level=info msg=\"request served\" method=GET path=/orders/%d status=200\n", now, i)
	}
	return os.WriteFile(path, text.Bytes(), 0o600)
}

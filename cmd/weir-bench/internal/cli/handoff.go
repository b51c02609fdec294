package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/endpoint"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/memorys3"
	"github.com/weir-agent/weir/internal/test/sampledata"
	"github.com/weir-agent/weir/wab/record"
)

// handoffBatch is the number of records in each frame of the load.
const handoffBatch = 500

func newHandoff(out io.Writer) *cobra.Command {
	var h handoffRun
	cmd := &cobra.Command{
		Use:   "handoff",
		Short: "Measure how soon a burst is copied to a bucket, and what the hand-off costs while the endpoint is healthy",
		Long: "Measure how soon a burst is copied to a bucket, and what the hand-off costs while the endpoint is " +
			"healthy.\n\nThe bucket is in this program's memory. Each figure is the median of the passes.",
	}
	h.flags(cmd)
	cmd.Flags().Int64Var(&h.burst, "burst", 500_000, "records that are pushed while the endpoint is down")
	cmd.Flags().Float64Var(&h.rate, "rate", 500_000, "records per second while it is healthy")
	cmd.Flags().DurationVar(&h.latency, "latency", 50*time.Millisecond, "time that the bucket takes for each request")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if h.passes < 1 {
			return errors.New("--passes must be at least 1")
		}
		dir, remove, err := h.workDir()
		if err != nil {
			return err
		}
		defer remove()
		h.dir = dir
		h.payloads = sampledata.Events(20*handoffBatch, h.bytes)
		return h.run(cmd.Context(), out)
	}
	return cmd
}

// handoffRun has the flags of weir-bench handoff.
type handoffRun struct {
	common
	burst   int64
	rate    float64
	latency time.Duration
}

func (h *handoffRun) run(ctx context.Context, out io.Writer) error {
	var bursts, with, without []time.Duration
	puts := 0
	for pass := range h.passes {
		took, err := h.measureBurst(ctx)
		if err != nil {
			return err
		}
		bursts = append(bursts, took)
		for _, isOn := range []bool{pass%2 == 0, pass%2 != 0} { // Neither case is always the first.
			cpu, n, err := h.measureHealthy(ctx, isOn)
			if err != nil {
				return err
			}
			puts += n
			if isOn {
				with = append(with, cpu)
			} else {
				without = append(without, cpu)
			}
		}
	}
	fmt.Fprintf(out, "a burst of %d records is copied after %s, counted from its first push\n", h.burst, spreadOf(bursts))
	fmt.Fprintf(out, "healthy, without the hand-off: %s of CPU time\n", spreadOf(without))
	_, err := fmt.Fprintf(out, "healthy, with the hand-off:    %s of CPU time, and %d PUT requests\n",
		spreadOf(with), puts)
	return err
}

// spreadOf describes the median and the range of some durations.
func spreadOf(all []time.Duration) string {
	slices.Sort(all)
	return fmt.Sprintf("%.2f s (%.2f to %.2f)", all[len(all)/2].Seconds(), all[0].Seconds(), all[len(all)-1].Seconds())
}

// handoffSite is a weir with its endpoint and its bucket.
type handoffSite struct {
	*proc.Daemon
	bucket *memorys3.Server
	admin  launch.Admin
}

// withSite calls measure with a new weir, whose endpoint gives each request that status.
func (h *handoffRun) withSite(ctx context.Context, status int, hasHandoff bool, measure func(handoffSite) error) error {
	target, err := endpoint.Start(func(http.Header, []byte) int { return status })
	if err != nil {
		return err
	}
	defer target.Close()
	bucket := memorys3.Start(memorys3.Options{Latency: h.latency})
	defer bucket.Close()
	withEnvironment := slices.Concat([]string{"env"}, memorys3.Environment(), []string{"WEIR_SINK_HTTP_FORMAT=ndjson"})
	if hasHandoff {
		withEnvironment = append(withEnvironment, "WEIR_HANDOFF_URL="+bucket.URL+"/"+memorys3.Bucket)
	}
	data := filepath.Join(h.dir, "data")
	defer os.RemoveAll(data)
	daemon, err := proc.StartUnder(ctx, withEnvironment, h.weir, data, "--sink-url", target.URL)
	if err != nil {
		return err
	}
	defer daemon.End(os.Kill)
	return measure(handoffSite{Daemon: daemon, bucket: bucket, admin: launch.Admin(filepath.Join(data, "admin.sock"))})
}

func (h *handoffRun) load(site handoffSite) load.Options {
	return load.Options{
		Socket: site.Socket, Connections: 1, InFlight: 16, Batch: handoffBatch, Tier: record.Buffered, Payloads: h.payloads,
	}
}

// measureBurst returns the time from the first push until the status shows each record as copied.
func (h *handoffRun) measureBurst(ctx context.Context) (took time.Duration, err error) {
	err = h.withSite(ctx, http.StatusServiceUnavailable, true, func(site handoffSite) error {
		o := h.load(site)
		o.Frames = max(h.burst/handoffBatch, 1)
		o.Duration = launch.Timeout
		began := time.Now()
		pushed, err := load.Run(ctx, o)
		if err != nil {
			return err
		}
		err = site.Await("the copies", 20*time.Millisecond, launch.Timeout, func() bool {
			var st struct {
				Handoff struct {
					Copied int64 `json:"copied_records"`
				}
			}
			return site.admin.Call(ctx, http.MethodGet, "/api/v1/status", &st) == nil && st.Handoff.Copied == pushed.Records
		})
		took = time.Since(began)
		return err
	})
	return took, err
}

// measureHealthy returns weir's CPU time for a fixed number of records, and its PUT requests.
func (h *handoffRun) measureHealthy(ctx context.Context, hasHandoff bool) (cpu time.Duration, puts int, err error) {
	err = h.withSite(ctx, http.StatusOK, hasHandoff, func(site handoffSite) error {
		o := h.load(site)
		o.Rate = h.rate
		o.Frames = max(int64(h.rate*h.duration.Seconds())/handoffBatch, 1)
		o.Duration = h.duration + launch.Timeout
		if _, err := load.Run(ctx, o); err != nil {
			return err
		}
		err := site.Await("the delivery", 100*time.Millisecond, launch.Timeout, func() bool {
			backlog, err := site.Backlog(ctx)
			return err == nil && backlog == 0
		})
		usage, usageErr := proc.UsageOf(site.PID())
		cpu = usage.CPU
		puts = site.bucket.Puts()
		return errors.Join(err, usageErr)
	})
	return cpu, puts, err
}

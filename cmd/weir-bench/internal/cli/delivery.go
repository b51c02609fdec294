package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/endpoint"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/test/sampledata"
	"github.com/weir-agent/weir/wab/record"
)

func newDelivery() *cobra.Command {
	var c common
	var rate float64
	cmd := &cobra.Command{
		Use:   "delivery",
		Short: "Measure the time from the ack of a record to its arrival at a healthy endpoint, at a low rate",
	}
	c.flags(cmd)
	cmd.Flags().Float64Var(&rate, "rate", 10, "records per second")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.runAndPrint(cmd, "delivery", []benchCase{{
			fmt.Sprintf("ack to delivery, %g a second", rate),
			func(ctx context.Context, dir string) (report.Sample, error) {
				return c.delivery(ctx, dir, rate)
			},
		}})
	}
	return cmd
}

// arrivals tracks when each record was acked and when it arrived, keyed by the number at the start
// of its payload.
type arrivals struct {
	mu      sync.Mutex
	acked   map[uint64]time.Time
	arrived map[uint64]time.Time
}

func (a *arrivals) note(_ http.Header, body []byte) int {
	now := time.Now()
	var number uint64
	if _, err := fmt.Sscanf(string(body), "%x", &number); err != nil {
		return http.StatusBadRequest
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.arrived[number] = now
	return http.StatusNoContent
}

// await waits up to 10 seconds for all acked records to arrive.
func (a *arrivals) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err := until(ctx, func() (bool, error) { return a.result().Failed == 0, nil })
	if err != nil {
		return fmt.Errorf("%d records were acked but did not arrive: %w", a.result().Failed, err)
	}
	return nil
}

// result returns the latencies from ack to arrival. A record that arrived before its ack was read
// counts as zero, and one that has not arrived as failed.
func (a *arrivals) result() load.Result {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := load.Result{Latency: load.NewHistogram()}
	for n, acked := range a.acked {
		arrived, ok := a.arrived[n]
		if !ok {
			out.Failed++
			continue
		}
		_ = out.Latency.RecordValue(max(0, int64(arrived.Sub(acked)))) // fails only above a minute
		out.Records++
	}
	return out
}

func (c *common) delivery(ctx context.Context, dir string, rate float64) (report.Sample, error) {
	a := &arrivals{acked: map[uint64]time.Time{}, arrived: map[uint64]time.Time{}}
	e, err := endpoint.Start(a.note)
	if err != nil {
		return report.Sample{}, err
	}
	defer e.Close()
	d, err := proc.Start(ctx, c.weir, filepath.Join(dir, "data"), "--sink", "http", "--sink-url",
		e.URL, "--log-level", "error")
	if err != nil {
		return report.Sample{}, err
	}
	nc, err := net.Dial("unix", d.Socket)
	if err != nil {
		return report.Sample{}, err
	}
	defer nc.Close()
	began := time.Now()
	tick := time.NewTicker(time.Duration(float64(time.Second) / rate))
	defer tick.Stop()
	reply := make([]byte, frame.Overhead)
	for n := uint64(0); time.Since(began) < c.duration; n++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return report.Sample{}, ctx.Err()
		}
		payload := fmt.Appendf(nil, "%016x %s", n, sampledata.Event(max(1, c.bytes-17)))
		if _, err := nc.Write(frame.Append(nil, frame.Push, record.Durable, payload)); err != nil {
			return report.Sample{}, err
		}
		if _, err := io.ReadFull(nc, reply); err != nil {
			return report.Sample{}, err
		}
		a.mu.Lock()
		a.acked[n] = time.Now()
		a.mu.Unlock()
	}
	if err := a.await(ctx); err != nil {
		return report.Sample{}, err
	}
	if err := d.Stop(); err != nil {
		return report.Sample{}, err
	}
	r := a.result()
	r.Elapsed = time.Since(began)
	return report.Sample{Result: r}, nil
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/forward"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
)

// queueBytes is large enough for everything that a benchmark publishes.
const queueBytes = 4 << 30

// newForwardBroker returns the command that forward runs as a child process.
func newForwardBroker(out io.Writer) *cobra.Command {
	var o forward.BrokerOptions
	cmd := &cobra.Command{Use: forward.BrokerCommand, Hidden: true}
	cmd.Flags().StringVar(&o.Dir, "dir", "", "data directory")
	cmd.Flags().IntVar(&o.QueueBytes, "queue-bytes", 0, "capacity of each queue")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return forward.ServeProcess(cmd.Context(), o, cmd.InOrStdin(), out)
	}
	return cmd
}

func newForward(out io.Writer) *cobra.Command {
	var c common
	var records int64
	cmd := &cobra.Command{
		Use:   "forward",
		Short: "Measure the ways from an edge to a broker or a hub, and a broker's publishing, consuming and memory",
	}
	c.caseFlags(cmd)
	uplink := &uplinkCases{common: &c}
	uplink.declare(cmd)
	cmd.Flags().Int64Var(&records, "records", 200_000, "number of records in the backlog or queue")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cases := uplink.all(int(records))
		for _, n := range []int{1, 16, 256} {
			cases = append(cases, benchCase{
				fmt.Sprintf("publish, stored and flushed, %d in flight", n),
				func(ctx context.Context, dir string) (report.Sample, error) {
					return c.publish(ctx, dir, n)
				},
			})
		}
		var memory int64
		consumed := false // --only may leave that case out
		cases = append(cases, benchCase{
			"consume and settle",
			func(ctx context.Context, dir string) (s report.Sample, err error) {
				consumed = true
				s, memory, err = c.consume(ctx, dir, records)
				return s, err
			},
		})
		r, err := c.runAll(cmd.Context(),
			"forward: to a broker or a hub; CPU is that of all daemons", cases)
		if err != nil {
			return err
		}
		if err := c.print(out, r); err != nil {
			return err
		}
		if c.asJSON {
			return nil
		}
		fmt.Fprintln(out)
		if consumed {
			fmt.Fprintf(out, "memory per queued %d B message, averaged over %d: %d B\n", c.bytes, records, memory)
		}
		uplink.printNotes(out)
		return nil
	}
	return cmd
}

// withBroker calls measure with a broker running in dir.
func withBroker(ctx context.Context, dir string, measure func(b *forward.Process) error) error {
	at := filepath.Join(dir, "broker")
	if err := os.Mkdir(at, 0o700); err != nil {
		return err
	}
	b, err := forward.StartBroker(ctx, forward.BrokerOptions{Dir: at, QueueBytes: queueBytes})
	if err != nil {
		return err
	}
	return errors.Join(measure(b), b.Close())
}

// publish times confirmed publishes. CPU and memory are the broker's.
func (c *common) publish(ctx context.Context, dir string, inFlight int) (s report.Sample, err error) {
	err = withBroker(ctx, dir, func(b *forward.Process) error {
		r, err := forward.Publish(ctx, b.URL(forward.Orders), inFlight, c.bytes, 0, c.duration)
		if err != nil {
			return err
		}
		u, err := proc.UsageOf(b.PID())
		s = report.Sample{Result: r, CPU: u.CPU, PeakRSS: u.PeakRSS}
		return err
	})
	return s, err
}

// consume fills a queue, measures its memory per message, and times consuming it. CPU and memory
// are the broker's.
func (c *common) consume(ctx context.Context, dir string, messages int64) (s report.Sample, memory int64, err error) {
	const publishers, atMost = 256, 10 * time.Minute
	err = withBroker(ctx, dir, func(b *forward.Process) error {
		// Warm up, so that one-time allocations are not counted.
		if _, err := forward.Publish(ctx, b.URL(forward.Dead), 1, c.bytes, 1, atMost); err != nil {
			return err
		}
		empty, err := usageAfterGC(b)
		if err != nil {
			return err
		}
		if _, err := forward.Publish(ctx, b.URL(forward.Orders), publishers, c.bytes, messages, atMost); err != nil {
			return err
		}
		full, err := usageAfterGC(b)
		if err != nil {
			return err
		}
		memory = (full.RSS - empty.RSS) / messages
		r, err := forward.Consume(ctx, b.URL(forward.Orders), messages, func() error {
			return until(ctx, func() (bool, error) {
				st, err := b.Stats()
				return st.Orders.Messages == 0, err
			})
		})
		if err != nil {
			return err
		}
		u, err := proc.UsageOf(b.PID())
		s = report.Sample{Result: r, CPU: u.CPU - full.CPU, PeakRSS: u.PeakRSS}
		return err
	})
	return s, memory, err
}

// usageAfterGC returns the broker's resource usage after it has released unused memory.
func usageAfterGC(b *forward.Process) (proc.Usage, error) {
	if err := b.Free(); err != nil {
		return proc.Usage{}, err
	}
	return proc.UsageOf(b.PID())
}

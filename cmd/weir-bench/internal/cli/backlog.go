package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/forward"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/outage"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/launch"
)

// backlogSample is the number of messages that are consumed after each restart.
const backlogSample = 10_000

func newBacklog(out io.Writer) *cobra.Command {
	var c common
	var b backlogRun
	var sizes []int64
	cmd := &cobra.Command{
		Use:   "backlog",
		Short: "Measure a broker's memory and restart time with a backlog on disk",
		Long: "Measure a broker's memory and restart time with a backlog on disk.\n\nIt fills a queue with default " +
			"settings to each size in turn, kills the broker, starts it, and consumes some messages. Then it " +
			"measures the disk space of 100 empty queues.",
	}
	c.flags(cmd)
	cmd.Flags().StringVar(&b.weida, "weida", "bin/weida", "binary to benchmark")
	cmd.Flags().Int64SliceVar(&sizes, "messages", []int64{100_000, 1_000_000}, "sizes of the backlog, ascending")
	cmd.Flags().Int64Var(&b.network, "network", 250_000,
		"messages of each step that the broker receives; those before them are written to its directory")
	cmd.Flags().IntVar(&b.payload, "payload", 100, "payload size of a message, in bytes")
	cluster := cmd.Flags().Bool("cluster", false, "use three nodes, for which --weida must be built with -tags cluster")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		dir, remove, err := c.workDir()
		if err != nil {
			return err
		}
		defer remove()
		if b.dir = dir; *cluster {
			return b.inCluster(cmd.Context(), out, sizes)
		}
		if err := b.start(cmd.Context()); err != nil {
			return err
		}
		w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "messages\tdisk\tpeak RSS while filling\trestart after SIGKILL\tits CPU\tpeak RSS afterwards")
		for _, n := range sizes {
			if err = b.measure(cmd.Context(), w, n); err != nil {
				break
			}
		}
		if b.broker != nil {
			err = errors.Join(err, b.broker.Stop())
		}
		if err := errors.Join(err, w.Flush()); err != nil {
			return err
		}
		return b.measureEmptyQueues(cmd.Context(), out)
	}
	return cmd
}

// backlogRun is a broker with one queue.
type backlogRun struct {
	weida, dir string
	payload    int
	broker     *proc.Broker
	network    int64
	sent, held int64
}

// inCluster measures three nodes instead. All messages go over the network.
func (b *backlogRun) inCluster(ctx context.Context, out io.Writer, sizes []int64) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "messages\tpeak RSS while filling\tchange of owner\trestart after SIGKILL\tpeak RSS afterwards")
	o := outage.BacklogOptions{Program: b.weida, Dir: b.dir, Sizes: sizes, Payload: b.payload, Sample: backlogSample}
	err := outage.Backlog(ctx, o, func(c outage.BacklogCost) {
		fmt.Fprintf(w, "%d\t%d MiB\t%.2f s\t%.2f s\t%d MiB\n", c.Messages, c.Filling>>20, c.Takeover.Seconds(),
			c.Restart.Seconds(), c.After>>20)
	})
	return errors.Join(err, w.Flush())
}

func (b *backlogRun) start(ctx context.Context) (err error) {
	b.broker, err = proc.StartDefaultBroker(ctx, b.weida, b.dir)
	return err
}

// await waits until the queue has b.held messages, and the running broker has stored that many new ones.
func (b *backlogRun) await(ctx context.Context, stored int64) error {
	return b.broker.Await(fmt.Sprint(b.held, " messages"), launch.Poll, launch.Timeout, func() bool {
		q, err := b.broker.Queue(ctx, "/q")
		return err == nil && q.Messages == b.held && q.Admitted == stored
	})
}

func (b *backlogRun) measure(ctx context.Context, w io.Writer, n int64) error {
	first := b.sent + 1
	b.sent, b.held = b.sent+max(0, n-b.held), max(n, b.held)
	if last := b.sent - b.network; first <= last {
		if err := b.broker.Stop(); err != nil {
			return err
		}
		err := forward.Preload(filepath.Join(b.dir, "broker", "queues", "%2Fq"), first, last, b.payload)
		if err := errors.Join(err, b.start(ctx)); err != nil {
			return err
		}
		first = last + 1
	}
	stored := func() error { return b.await(ctx, b.sent-first+1) }
	if err := forward.Push(ctx, b.broker.URL, first, b.sent, b.payload, stored); err != nil {
		return err
	}
	filled, err := proc.UsageOf(b.broker.PID())
	if err := errors.Join(err, b.broker.Kill()); err != nil {
		return err
	}
	began := time.Now()
	if err := b.start(ctx); err != nil {
		return err
	}
	took := time.Since(began)
	started, err := proc.UsageOf(b.broker.PID())
	if err := errors.Join(err, b.await(ctx, 0)); err != nil {
		return err
	}
	_, err = forward.Consume(ctx, b.broker.URL, min(n, backlogSample), func() error {
		b.held -= min(n, backlogSample)
		return b.await(ctx, 0)
	})
	if err != nil {
		return err
	}
	after, err := proc.UsageOf(b.broker.PID())
	disk := diskBytes(b.dir)
	fmt.Fprintf(w, "%d\t%d MiB\t%d MiB\t%.2f s\t%.2f s\t%d MiB\n", n, disk>>20, filled.PeakRSS>>20, took.Seconds(),
		started.CPU.Seconds(), after.PeakRSS>>20)
	return err
}

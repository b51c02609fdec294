package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/zeromq"
)

// zeromqBench is the command zeromq.
type zeromqBench struct {
	common
	out    io.Writer
	scale  float64
	libzmq zeromq.Libzmq
}

func newZeroMQ(out io.Writer) *cobra.Command {
	b := zeromqBench{out: out}
	cmd := &cobra.Command{
		Use: "zeromq", Short: "Compare weida/zmq to libzmq, called from C, over loopback TCP",
		Long: "Each pass measures both libraries in turn, and each figure is the median of the passes. " +
			"It needs a C compiler and libzmq's headers.",
	}
	cmd.Flags().IntVar(&b.passes, "passes", 5, "number of passes")
	cmd.Flags().Float64Var(&b.scale, "scale", 1, "factor for the number of messages in each case")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if b.passes <= 0 || b.scale <= 0 {
			return errors.New("--passes and --scale must be positive")
		}
		return b.run(cmd.Context())
	}
	return cmd
}

func (b *zeromqBench) run(ctx context.Context) error {
	dir, remove, err := b.workDir()
	if err != nil {
		return err
	}
	defer remove()
	b.libzmq, err = zeromq.BuildLibzmq(ctx, dir)
	if err != nil {
		return err
	}
	version, err := b.libzmq.Version(ctx)
	if err != nil {
		return err
	}
	for _, c := range []zeromq.Case{
		{Bytes: 100, Count: 3_000_000},
		{Bytes: 64 << 10, Count: 30_000},
		{Bytes: 100, Count: 20_000, IsRequest: true},
	} {
		c.Count = max(1, int(float64(c.Count)*b.scale))
		ours, theirs, err := b.measure(ctx, c)
		if err != nil {
			return err
		}
		if err := b.printCase(c, ours, theirs, version); err != nil {
			return err
		}
	}
	return nil
}

func (b *zeromqBench) measure(ctx context.Context, c zeromq.Case) (ours, theirs time.Duration, err error) {
	var ourTimes, theirTimes []time.Duration
	for range b.passes {
		ourTime, ourErr := zeromq.Ours(ctx, c)
		theirTime, theirErr := b.libzmq.Measure(ctx, c)
		if err := errors.Join(ourErr, theirErr); err != nil {
			return 0, 0, err
		}
		ourTimes = append(ourTimes, ourTime)
		theirTimes = append(theirTimes, theirTime)
	}
	slices.Sort(ourTimes)
	slices.Sort(theirTimes)
	return ourTimes[b.passes/2], theirTimes[b.passes/2], nil
}

func (b *zeromqBench) printCase(c zeromq.Case, ours, theirs time.Duration, version string) error {
	count := float64(c.Count)
	if c.IsRequest {
		_, err := fmt.Fprintf(b.out, "REQ/REP, %d bytes: %.1f µs for a round trip, %.2f of libzmq %s\n", c.Bytes,
			ours.Seconds()*1e6/count, ours.Seconds()/theirs.Seconds(), version)
		return err
	}
	_, err := fmt.Fprintf(b.out, "PUSH/PULL, %d bytes: %.0f messages/s, %.2f of libzmq %s\n", c.Bytes,
		count/ours.Seconds(), theirs.Seconds()/ours.Seconds(), version)
	return err
}

package cli

import (
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/chaos"
)

func newChaos(out io.Writer) *cobra.Command {
	var c common
	var weida, sink string
	o := chaos.Options{Out: out}
	cmd := &cobra.Command{
		Use:   "chaos",
		Short: "Inject kills, destination faults and full disks, then check that no acked record was lost",
	}
	cmd.Flags().StringVar(&c.weir, "weir", "bin/weir", "weir binary")
	cmd.Flags().StringVar(&c.dir, "dir", "", "where to create the working directory (default: current directory)")
	cmd.Flags().StringVar(&sink, "sink", "weida",
		"destination: weida (a broker with consumers and network cuts) or http (a failing endpoint)")
	cmd.Flags().StringVar(&weida, "weida", "bin/weida", "weida binary for the broker")
	cmd.Flags().DurationVar(&o.For, "for", time.Hour, "how long to inject faults")
	cmd.Flags().IntVar(&o.Producers, "producers", 2, "number of producers")
	cmd.Flags().IntVar(&o.Consumers, "consumers", 2, "number of consumers")
	cmd.Flags().IntVar(&o.Rate, "rate", 4000, "records per second")
	cmd.Flags().IntVar(&o.Bytes, "bytes", 256, "payload size in bytes")
	cmd.Flags().Uint64Var(&o.Seed, "seed", 0, "random seed for the faults (default: from the clock)")
	cmd.Flags().Int64Var(&o.DiskBytes, "disk", 48<<20,
		"size in bytes of weir's and the broker's file systems, for full-disk faults (needs root; 0 disables)")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		dir, remove, err := c.workDir()
		if err != nil {
			return err
		}
		defer remove()
		if o.Weir, err = filepath.Abs(c.weir); err != nil {
			return err
		}
		switch sink {
		case "http":
		case "weida":
			o.Weida, err = filepath.Abs(weida)
		default:
			err = fmt.Errorf("--sink %q: use weida or http", sink)
		}
		if err != nil {
			return err
		}
		o.Dir = dir
		if o.Seed == 0 {
			o.Seed = uint64(time.Now().UnixNano())
		}
		return chaos.Run(cmd.Context(), o)
	}
	return cmd
}

// newChaosProduce and newChaosConsume return the commands that chaos runs as child processes.
func newChaosProduce() *cobra.Command {
	var o chaos.ProduceOptions
	cmd := &cobra.Command{Use: chaos.ProduceCommand, Hidden: true}
	cmd.Flags().StringVar(&o.Socket, "socket", "", "weir's socket")
	cmd.Flags().StringVar(&o.Acked, "acked", "", "output file for the numbers of sent and of acked records")
	cmd.Flags().Uint64Var(&o.First, "first", 0, "number of the first record")
	cmd.Flags().IntVar(&o.Rate, "rate", 0, "records per second")
	cmd.Flags().IntVar(&o.Bytes, "bytes", 0, "payload size in bytes")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return chaos.Produce(cmd.Context(), o) }
	return cmd
}

func newChaosConsume() *cobra.Command {
	var url, log string
	cmd := &cobra.Command{Use: chaos.ConsumeCommand, Hidden: true}
	cmd.Flags().StringVar(&url, "url", "", "address of the queue")
	cmd.Flags().StringVar(&log, "log", "", "output file for processed records")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return chaos.Consume(cmd.Context(), url, log) }
	return cmd
}

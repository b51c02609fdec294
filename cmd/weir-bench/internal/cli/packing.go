package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/wab/record"
)

// packings returns the name and [wab] settings of each combination of compression and encryption.
func packings(keyFile string) [][2]string {
	const compressed = "compression = \"zstd\"\n"
	encrypted := fmt.Sprintf("key_file = %q\n", keyFile)
	return [][2]string{
		{"plain", ""},
		{"compressed", compressed},
		{"encrypted", encrypted},
		{"both", compressed + encrypted},
	}
}

func newPacking() *cobra.Command {
	var c common
	cmd := &cobra.Command{
		Use:   "packing --lines FILE",
		Short: "Measure what compression and encryption cost and save, with the lines of a file as records",
	}
	c.caseFlags(cmd)
	file := cmd.Flags().String("lines", "", "file whose lines are the records")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		text, err := os.ReadFile(*file)
		if err != nil {
			return fmt.Errorf("--lines: %w", err)
		}
		var lines [][]byte
		for line := range bytes.Lines(text) {
			if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
				lines = append(lines, line)
			}
		}
		if len(lines) < 1000 {
			return errors.New("--lines: the file needs at least 1,000 non-empty lines")
		}
		c.payloads, c.bytes = lines, len(text)/len(lines)
		var cases []benchCase
		for _, s := range []workload{
			{"1 producer, one at a time", record.Durable, 1, 1, 1},
			{"4 connections, batches of 1000", record.Durable, 4, 4, 1000},
		} {
			for i, p := range packings("key") {
				cases = append(cases, benchCase{
					p[0] + ", " + s.name,
					func(ctx context.Context, dir string) (report.Sample, error) {
						return c.packed(ctx, dir, i, s)
					},
				})
			}
		}
		return c.runAndPrint(cmd, "packing", cases)
	}
	return cmd
}

// packed runs a workload against a fresh daemon with delivery paused.
func (c *common) packed(ctx context.Context, dir string, packing int, s workload) (report.Sample, error) {
	key, config := filepath.Join(dir, "key"), filepath.Join(dir, "weir.toml")
	err := errors.Join(os.WriteFile(key, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600),
		os.WriteFile(config, []byte("[wab]\n"+packings(key)[packing][1]), 0o600))
	if err != nil {
		return report.Sample{}, err
	}
	d, err := proc.Start(ctx, c.weir, filepath.Join(dir, "data"), "--config", config, "--sink", "discard",
		"--log-level", "warn")
	if err != nil {
		return report.Sample{}, err
	}
	if err := d.Post(ctx, "/api/v1/drain/pause"); err != nil {
		return report.Sample{}, err
	}
	sample, err := c.load(ctx, d.PID(), d.Socket, s)
	if err != nil {
		return sample, err
	}
	records, size, err := d.BacklogSize(ctx)
	if err != nil {
		return sample, err
	}
	sample.DiskEach = float64(size) / float64(max(1, records))
	return sample, d.Stop()
}

package cli

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/uplinks"
)

func newWear(out io.Writer) *cobra.Command {
	var c common
	cmd := &cobra.Command{
		Use:   "wear",
		Short: "Count the disk writes of an edge at low rates, at the block device (as root)",
		Args:  cobra.NoArgs,
	}
	cmd.Flags().StringVar(&c.weir, "weir", "bin/weir", "binary to benchmark")
	cmd.Flags().StringVar(&c.dir, "dir", "", "directory for the disk images (default: current directory)")
	cmd.Flags().DurationVar(&c.duration, "duration", 10*time.Minute, "duration of the cases, which run at once")
	other := cmd.Flags().String("other", "", "another build of weir to compare with")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if c.duration <= 0 {
			return fmt.Errorf("--duration is %v; it must be positive", c.duration)
		}
		binaries := []string{c.weir}
		if *other != "" {
			binaries = append(binaries, *other)
		}
		return c.wear(cmd.Context(), out, binaries)
	}
	return cmd
}

func (c *common) wear(ctx context.Context, out io.Writer, binaries []string) error {
	dir, remove, err := c.workDir()
	if err != nil {
		return err
	}
	defer remove()
	loads := []uplinks.Trickle{
		{Name: "idle", Way: uplinks.ToHub},
		{Name: "1 record/s to a hub", Way: uplinks.ToHub, PerSecond: 1},
		{Name: "1 record/s, hub down", Way: uplinks.ToHub, PerSecond: 1, Outage: true},
		{Name: "1 record/s over HTTP, ndjson", Way: uplinks.HTTP, PerSecond: 1},
		{Name: "10 records/s to a hub", Way: uplinks.ToHub, PerSecond: 10},
	}
	cells := make([][]string, len(loads))
	group, ctx := errgroup.WithContext(ctx)
	for row, load := range loads {
		cells[row] = make([]string, len(binaries))
		for column, binary := range binaries {
			rig := &uplinks.Rig{Weir: binary, Dir: filepath.Join(dir, fmt.Sprintf("%d-%d", row, column))}
			group.Go(func() error {
				written, err := rig.Wear(ctx, load, c.duration/10, c.duration)
				cells[row][column] = fmt.Sprintf("%.0f", float64(written)/1e6/c.duration.Hours()*24)
				return err
			})
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "MB a day\t%s\n", strings.Join(binaries, "\t"))
	for row, load := range loads {
		fmt.Fprintf(table, "%s\t%s\n", load.Name, strings.Join(cells[row], "\t"))
	}
	return table.Flush()
}

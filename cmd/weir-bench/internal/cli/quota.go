package cli

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/quota"
)

func newQuota(out io.Writer) *cobra.Command {
	var c common
	var o quota.Options
	cmd := &cobra.Command{
		Use: "quota", Short: "Count accepted and refused requests behind nginx's rate limiter",
		Long: "All cases run at once, each with its own nginx and daemons, and mostly wait.",
	}
	flags := cmd.Flags()
	flags.StringVar(&o.Weir, "weir", "bin/weir", "binary to benchmark")
	flags.StringVar(&c.dir, "dir", "", "directory for the data (default: current directory)")
	flags.StringVar(&o.Nginx, "nginx", "nginx", "the nginx binary")
	flags.DurationVar(&o.WarmUp, "warm-up", time.Minute, "time before requests are counted")
	flags.DurationVar(&o.Duration, "duration", 3*time.Minute, "time in which requests are counted")
	other := flags.String("other", "", "another weir binary, which gets the same cases")
	only := flags.String("only", "", "regular expression: run only the cases whose names match")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if o.Duration <= 0 || o.WarmUp < 0 {
			return fmt.Errorf("--duration is %v and --warm-up is %v; give positive times", o.Duration, o.WarmUp)
		}
		if c.only, err = regexp.Compile(*only); err != nil {
			return err
		}
		runs := []quota.Options{o}
		if *other != "" {
			o.Weir = *other
			runs = append(runs, o)
		}
		return c.quotaTable(cmd.Context(), out, runs)
	}
	return cmd
}

// quotaTable prints a row for each case and binary.
func (c *common) quotaTable(ctx context.Context, out io.Writer, runs []quota.Options) error {
	cases := slices.DeleteFunc(quota.Cases(), func(one quota.Case) bool { return !c.wants(one.String()) })
	rows := make([]string, len(cases)*len(runs))
	all, ctx := errgroup.WithContext(ctx)
	for i := range rows {
		one, which := cases[i/len(runs)], i%len(runs)
		all.Go(func() error {
			dir, remove, err := c.workDir()
			if err != nil {
				return err
			}
			defer remove()
			r, err := quota.Run(ctx, dir, one, runs[which])
			allowed := float64(one.PerMinute) * runs[which].Duration.Minutes()
			rows[i] = fmt.Sprintf("%v: %s\t%d\t%d\t%.2f\t%.2f\n", one, []string{"weir", "other"}[which],
				r.Accepted, r.Refused, float64(r.Accepted)/allowed, float64(r.Refused)/float64(r.Accepted))
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "case\taccepted\trefused\tshare of the quota\trefused per accepted\n", strings.Join(rows, ""))
	return table.Flush()
}

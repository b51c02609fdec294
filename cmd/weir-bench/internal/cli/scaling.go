package cli

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/simulate"
	"github.com/weir-agent/weir/wab/record"
)

// simulated is the simulated time per prediction.
const simulated = 200 * time.Millisecond

func newScaling(out io.Writer) *cobra.Command {
	var c common
	var cores int
	var sync time.Duration
	cmd := &cobra.Command{
		Use:   "scaling",
		Short: "Measure the ack rate by cores and shards, and predict it for a larger machine (needs taskset)",
	}
	c.flags(cmd)
	c.barsFlag(cmd)
	cmd.Flags().IntVar(&cores, "predict-cores", 32, "cores of the simulated machine")
	cmd.Flags().DurationVar(&sync, "predict-sync", 20*time.Microsecond, "fdatasync time of the simulated machine")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var cases []benchCase
		add := func(name string, cores, shards int, s workload) {
			cases = append(cases, benchCase{name, func(ctx context.Context, dir string) (report.Sample, error) {
				return c.scaled(ctx, dir, cores, shards, s)
			}})
		}
		all := runtime.NumCPU()
		add(loneCase(all), all, 1, workload{"", record.Durable, 1, 1, 1})
		for _, n := range []int{1, all} {
			for _, shards := range []int{1, 2, 4} {
				add(waitingCase(n, shards), n, shards, workload{"", record.Durable, 64, 1, 1})
				add("4 producers, 256 in flight each: "+layout(n, shards), n, shards,
					workload{"", record.Durable, 4, 256, 1})
			}
		}
		rep, err := c.runAll(cmd.Context(), "scaling", cases)
		if err != nil {
			return err
		}
		if err := c.print(out, rep); err != nil || c.asJSON {
			return err
		}
		return predict(out, &rep, simulate.Machine{Cores: cores, Sync: sync})
	}
	return cmd
}

func loneCase(cores int) string { return "1 synchronous producer: " + layout(cores, 1) }

func waitingCase(cores, shards int) string {
	return "64 synchronous producers: " + layout(cores, shards)
}

func layout(cores, shards int) string { return fmt.Sprintf("cores %d, shards %d", cores, shards) }

// scaled is like ingest with the given number of cores and shards. The load generator may use all
// cores.
func (c *common) scaled(ctx context.Context, dir string, cores, shards int, s workload) (report.Sample, error) {
	d, err := proc.StartUnder(ctx, []string{
		"env", fmt.Sprintf("WEIR_WAB_SHARDS=%d", shards),
		"taskset", "--cpu-list", fmt.Sprintf("0-%d", cores-1),
	}, c.weir, filepath.Join(dir, "data"), "--sink", "discard", "--log-level", "warn")
	if err != nil {
		return report.Sample{}, err
	}
	return c.measure(ctx, d, s)
}

// predict feeds the measured costs to the simulation. It prints predictions for this machine, next
// to the measurements, and for the other machine.
func predict(out io.Writer, rep *report.Report, other simulate.Machine) error {
	here := runtime.NumCPU()
	lone, many := rep.Case(loneCase(here)), rep.Case(waitingCase(here, 1))
	costs, sync := costsOf(lone, many)
	fmt.Fprintf(out, "\nMeasured costs: %v to read a record, %v to ack it, %v per group, %v per record in the "+
		"producer, %v per sync.\n\n", costs.Read, costs.Ack, costs.Group, costs.Load, sync)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "simulated: machine\tsynchronous producers\tshards\tacks/s\tmeasured\trecords/sync\tlatency")
	row := func(m simulate.Machine, l simulate.Load, measured string) {
		r := simulate.Run(m, costs, l, simulated)
		fmt.Fprintf(w, "%d cores, sync %v\t%d\t%d\t%.0f\t%s\t%.1f\t%v\n",
			m.Cores, m.Sync, l.Producers, l.Shards,
			r.PerSecond, measured, r.PerSync, r.Wait.Round(time.Microsecond))
	}
	row(simulate.Machine{Cores: here, Sync: sync}, simulate.Load{Producers: 1, Shards: 1},
		fmt.Sprintf("%.0f", lone.Records))
	for _, shards := range []int{1, 2, 4} {
		row(simulate.Machine{Cores: here, Sync: sync}, simulate.Load{Producers: 64, Shards: shards},
			fmt.Sprintf("%.0f", rep.Case(waitingCase(here, shards)).Records))
	}
	for _, producers := range []int{64, 1024} {
		for _, shards := range []int{1, 2, 4, 8} {
			row(other, simulate.Load{Producers: producers, Shards: shards}, "-")
		}
	}
	return w.Flush()
}

// costsOf derives per-record and per-group costs from two cases: one with a single record per
// group, and one with large groups. It also returns the sync time, estimated as a lone producer's
// latency minus all CPU time.
func costsOf(lone, many report.Case) (simulate.Costs, time.Duration) {
	micros := func(v float64) time.Duration { return time.Duration(max(0, v)*1000) * time.Nanosecond }
	group := (lone.CPUMillion - many.CPUMillion) / (1 - 1/max(2, many.PerSync))
	each := many.CPUMillion - group/max(2, many.PerSync)
	c := simulate.Costs{
		Read: micros(each / 2), Ack: micros(each / 2), Group: micros(group), Load: micros(many.LoadMillion),
	}
	return c, micros(lone.P50) - min(micros(lone.P50), c.Read+c.Ack+c.Group+c.Load)
}

package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/agents"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
)

// agentCases collects the cases of the agents command.
type agentCases struct {
	*common
	lines int
	all   []agents.Agent // weir first, the floor last
	cases []benchCase
}

func newAgents() *cobra.Command {
	a := agentCases{common: &common{}}
	cmd := &cobra.Command{
		Use: "agents", Short: "Measure from a file or OTLP to a receiver, beside the other agents in PATH",
		Long: "Rates count the records that arrive, and latencies run from the input to the receiver.",
	}
	a.caseFlags(cmd)
	other := cmd.Flags().String("other", "", "another weir binary to compare")
	part := cmd.Flags().String("part", "rates", "rates, quiet (fixed low rates), distance (against settings that "+
		"are tuned by hand), growth (ten times the files, backlog, senders and sinks) or webhooks (the HTTP source "+
		"with and without verification)")
	cmd.Flags().IntVar(&a.lines, "lines", 1_000_000, "lines in a file that is read as a backlog")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		add := map[string]func(){
			"rates": a.rates, "quiet": a.quiet, "distance": a.distance, "growth": a.growth, "webhooks": a.webhooks,
		}[*part]
		self, err := os.Executable()
		if add == nil {
			err = fmt.Errorf("--part %q: use rates, quiet, distance, growth or webhooks", *part)
		}
		if err != nil {
			return err
		}
		a.all = []agents.Agent{agents.Weir("weir", a.weir)}
		if *other != "" {
			a.all = append(a.all, agents.Weir("other", *other))
		}
		peers, missing := agents.Peers()
		if len(missing) > 0 {
			cmd.PrintErrln("not in PATH, and left out:", strings.Join(missing, "; "))
		}
		a.all = append(append(a.all, peers...), agents.Floor(self, "agents-floor"))
		add()
		return a.runAndPrint(cmd, "agents", a.cases)
	}
	return cmd
}

func newAgentsFloor() *cobra.Command {
	return &cobra.Command{
		Use: "agents-floor CONFIG", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return agents.ServeFloor(args[0]) },
	}
}

func (a *agentCases) add(l agents.Load, all ...agents.Agent) {
	for _, agent := range all {
		if !agent.Takes(l) {
			continue
		}
		a.cases = append(a.cases, benchCase{
			l.Name + ": " + agent.Name, func(ctx context.Context, dir string) (report.Sample, error) {
				return agents.Measure(ctx, dir, agent, l, agents.Options{Bytes: a.bytes, Duration: a.duration})
			},
		})
	}
}

func (a *agentCases) rates() {
	const away = 30 * time.Millisecond
	a.add(agents.Load{Name: "a file", Backlog: a.lines}, a.all...)
	a.add(agents.Load{Name: "OTLP 16 x 1", Senders: 16, Records: 1}, a.all...)
	a.add(agents.Load{Name: "OTLP 4 x 100", Senders: 4, Records: 100}, a.all...)
	a.add(agents.Load{Name: "OTLP 16 x 1, 30 ms away", Senders: 16, Records: 1, Distance: away}, a.all...)
	a.add(agents.Load{Name: "OTLP 4 x 100, 30 ms away", Senders: 4, Records: 100, Distance: away}, a.all...)
}

func (a *agentCases) quiet() {
	peers := a.all[:len(a.all)-1]
	for _, rate := range []int{10, 300} {
		a.add(agents.Load{Name: fmt.Sprintf("pushes, raw, %d/s", rate), Pushes: true, Steady: true, Rate: rate}, peers...)
	}
	for _, rate := range []int{0, 10, 100, 1000} {
		l := agents.Load{Name: fmt.Sprintf("a file, %d/s", rate), Steady: true, Rate: rate}
		a.add(l, peers...)
		l.Name, l.Senders, l.Records = fmt.Sprintf("OTLP, %d/s", rate), 1, 1
		a.add(l, peers...)
	}
}

func (a *agentCases) distance() {
	for _, away := range []time.Duration{30 * time.Millisecond, 200 * time.Millisecond} {
		for _, c := range []struct {
			format, setting string
			values          []int
		}{
			{"ndjson", "[drain]\nmax_in_flight", []int{4, 16, 64}},
			{"raw", "concurrency", []int{64, 256, 1024}},
		} {
			l := agents.Load{Name: fmt.Sprintf("%s, %v away", c.format, away), Backlog: a.lines, Distance: away}
			format := fmt.Sprintf("format = %q\n", c.format)
			a.add(l, agents.WeirWith("default", a.weir, format, 1))
			for _, n := range c.values {
				setting := fmt.Sprintf("%s = %d", c.setting, n)
				a.add(l, agents.WeirWith(strings.TrimPrefix(setting, "[drain]\n"), a.weir, format+setting, 1))
			}
		}
	}
}

func (a *agentCases) growth() {
	weir := a.all[0]
	for _, n := range []int{100, 1000, 10_000} {
		a.add(agents.Load{Name: fmt.Sprintf("%d files, 10/s", n), Steady: true, Rate: 10, IdleFiles: n - 1}, weir)
	}
	for _, times := range []int{1, 10} {
		lines := a.lines / 10
		a.add(agents.Load{Name: fmt.Sprintf("%d lines", times*lines), Backlog: times * lines}, weir)
		a.add(agents.Load{Name: fmt.Sprintf("%d senders", times*16), Senders: times * 16, Records: 1}, weir)
		a.add(agents.Load{Name: fmt.Sprintf("%d sinks", times), Backlog: lines, Copies: times},
			agents.WeirWith("weir", a.weir, `format = "ndjson"`, times))
	}
}

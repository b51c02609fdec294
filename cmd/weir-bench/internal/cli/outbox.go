package cli

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/outbox"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
)

func newOutbox(out io.Writer) *cobra.Command {
	var o outbox.Options
	cmd := &cobra.Command{
		Use: "outbox", Short: "Compare the outbox source with its targets, on a temporary PostgreSQL",
		Long: "The cases are ledger, takeover, latency, idle, backlog, outage, snapshot, held, import and large. " +
			"The targets apply to the default sizes.",
	}
	flags := cmd.Flags()
	flags.StringVar(&o.Weir, "weir", "bin/weir", "binary to benchmark")
	flags.IntVar(&o.Rows, "rows", 1_000_000, "rows of a backlog")
	flags.DurationVar(&o.Duration, "duration", 20*time.Second, "time for which a steady state is observed")
	flags.IntVar(&o.Rounds, "rounds", 6, "rounds of faults, and handovers")
	only := flags.String("only", "", "regular expression: run only the cases whose names match")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.Rows < 100 || o.Duration <= 0 || o.Rounds <= 0 {
			return errors.New("--rows must be at least 100, and --duration and --rounds must be positive")
		}
		wanted, err := regexp.Compile(*only)
		if err == nil {
			o.Weir, err = filepath.Abs(o.Weir)
		}
		if err := errors.Join(err, proc.NeedLinux("measuring CPU time and memory")); err != nil {
			return err
		}
		const line = "%-50s %-28s %-8s %s\n"
		fmt.Fprintf(out, line, "measure", "result", "target", "")
		for _, c := range outbox.Cases() {
			if !wanted.MatchString(c.Name) {
				continue
			}
			figures, err := c.Run(cmd.Context(), o)
			if err != nil {
				return fmt.Errorf("%s: %w", c.Name, err)
			}
			for _, f := range figures {
				fmt.Fprintf(out, line, f.Measure, f.Result, f.Target, map[bool]string{false: "missed"}[f.Met])
			}
		}
		return nil
	}
	return cmd
}

package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/wab/record"
)

func newNumbered() *cobra.Command {
	var c common
	cmd := &cobra.Command{Use: "numbered", Short: "Compare numbered pushes with plain ones"}
	c.caseFlags(cmd)
	other := cmd.Flags().String("other", "", "another weir binary, which gets the plain pushes too")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c.encode = true // or only the numbered pushes would pay for their checksums
		numbered, older := c, c
		numbered.numbered, older.weir = true, *other
		var cases []benchCase
		for _, s := range []workload{
			{"1 synchronous producer", record.Durable, 1, 1, 1},
			{"64 synchronous producers", record.Durable, 64, 1, 1},
			{"4 producers, 4 batches of 512 in flight", record.Durable, 4, 4, 512},
		} {
			add := func(name string, with *common) {
				cases = append(
					cases,
					benchCase{s.name + ": " + name, func(ctx context.Context, dir string) (report.Sample, error) {
						return with.ingest(ctx, dir, s)
					}},
				)
			}
			add("plain", &c)
			add("numbered", &numbered)
			if *other != "" {
				add("other", &older)
			}
		}
		return c.runAndPrint(cmd, "numbered", cases)
	}
	return cmd
}

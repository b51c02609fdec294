package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/wab/vfs"
)

func newQuarantine(s streams) *cobra.Command {
	cmd := &cobra.Command{Use: "quarantine", Short: "Inspect quarantined copies of damaged data"}
	cmd.AddCommand(newQuarantineList(s), newQuarantineShow(s), newQuarantineSalvage(s))
	return cmd
}

func newQuarantineList(s streams) *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the damage reports", Example: "  weir quarantine list"}
	asJSON := cmd.Flags().Bool("json", false, "print JSON, one object per line")
	withDataDirUndecrypted(cmd, func(dir dataDir, _ []string) error {
		all, err := quarantine.List(dir)
		if err != nil {
			return err
		}
		enc := json.NewEncoder(s.out)
		w := tabwriter.NewWriter(s.out, 0, 0, 2, ' ', 0)
		if !*asJSON {
			fmt.Fprintln(w, "NAME\tFOUND\tBYTES KEPT\tRECORDS LOST\tREASON")
		}
		for _, q := range all {
			if *asJSON {
				if err := enc.Encode(q); err != nil {
					return err
				}
				continue
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\n", q.Name, q.Found.Format(time.RFC3339),
				units.RoundSize(q.Kept), q.Lost, q.Reason)
		}
		return w.Flush()
	})
	return cmd
}

// findReport returns the named report.
func findReport(dir *vfs.Dir, name string) (quarantine.Report, error) {
	all, err := quarantine.List(dir)
	if err != nil {
		return quarantine.Report{}, err
	}
	for _, q := range all {
		if q.Name == name {
			return q, nil
		}
	}
	return quarantine.Report{}, fmt.Errorf("there is no report %s: see weir quarantine list", name)
}

func newQuarantineShow(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "show NAME", Short: "Print a report as JSON",
		Example: "  weir quarantine show \"$(weir quarantine list --json | jq -r .name | head -1)\"",
		Args:    cobra.ExactArgs(1),
	}
	withDataDirUndecrypted(cmd, func(dir dataDir, args []string) error {
		q, err := findReport(dir.Dir, args[0])
		if err != nil {
			return err
		}
		enc := json.NewEncoder(s.out)
		enc.SetIndent("", "  ")
		return enc.Encode(q)
	})
	return cmd
}

func newQuarantineSalvage(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "salvage NAME", Short: "Extract possible records from damaged data",
		Example: "  weir quarantine salvage NAME > salvaged.jsonl", Args: cobra.ExactArgs(1),
		Long: "Prints each part of the damaged data that looks like a record, as JSON lines. These records are not " +
			"verified by a checksum, so inspect each one before you push it again. Nothing is changed or removed.",
	}
	withDataDir(cmd, func(dir dataDir, args []string) error {
		q, err := findReport(dir.Dir, args[0])
		if err != nil {
			return err
		}
		enc := json.NewEncoder(s.out)
		n, err := quarantine.Salvage(dir, q, func(payload []byte) error {
			return enc.Encode(struct {
				Unverified bool   `json:"unverified"`
				Segment    string `json:"segment"`
				Payload    string `json:"payload,omitempty"`
				Base64     []byte `json:"payload_base64,omitempty"`
			}{true, q.Segment, textOf(payload), binaryOf(payload)})
		})
		fmt.Fprintf(s.err, "found %d possible records in %d quarantined bytes\n", n, q.Kept)
		if err == nil && n == 0 {
			return errors.New("no records could be salvaged")
		}
		return err
	})
	return cmd
}

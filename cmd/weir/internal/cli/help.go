package cli

import (
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
)

// group is a task in the help, with its commands in the order that a user needs them.
type group struct {
	title    string
	commands []*cobra.Command
}

// addGroups adds the commands to root, and lists them by group in its help. Cobra's own groups are sorted by name,
// unless a global variable is changed.
func addGroups(root *cobra.Command, groups []group) {
	var grouped []*cobra.Command
	for _, g := range groups {
		grouped = append(grouped, g.commands...)
	}
	root.AddCommand(grouped...)
	standardUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		if cmd != root {
			return standardUsage(cmd)
		}
		w := root.OutOrStderr()
		fmt.Fprintln(w, "Usage:\n  weir [command]")
		for _, g := range groups {
			g.print(w)
		}
		others := slices.DeleteFunc(slices.Clone(root.Commands()), func(c *cobra.Command) bool {
			return c.Hidden || slices.Contains(grouped, c)
		})
		group{"Additional Commands:", others}.print(w)
		fmt.Fprintf(w, "\nFlags:\n%s\n", root.LocalFlags().FlagUsages())
		_, err := fmt.Fprintln(w, `Run "weir [command] --help" for a command's flags and examples.`)
		return err
	})
}

func (g group) print(w io.Writer) {
	fmt.Fprintf(w, "\n%s\n", g.title)
	for _, c := range g.commands {
		fmt.Fprintf(w, "  %-*s %s\n", c.NamePadding(), c.Name(), c.Short)
	}
}

package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

func newName(s streams) *cobra.Command {
	cmd := &cobra.Command{Use: "name", Short: "List or forget the names of producers"}
	cmd.AddCommand(newNameList(s), newNameForget(s))
	return cmd
}

// nameQuery adds --owner to cmd. Its result selects that owner, and the name in the first argument.
func nameQuery(cmd *cobra.Command) func() string {
	owner := cmd.Flags().String("owner", "", "only this owner, as weir name list shows it")
	return func() string { return url.Values{"name": {cmd.Flags().Arg(0)}, "owner": {*owner}}.Encode() }
}

func newNameList(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [NAME]", Short: "Show the progress of each named producer",
		Long: "Shows each producer name with its owner, its last sequence number, the number of refused records, " +
			"the time of its last use, and its saved position. weir push appends a hash of the input's first " +
			"record to its --name.",
		Example: "  weir name list\n  weir name list orders --json",
		Args:    cobra.MaximumNArgs(1),
	}
	query := nameQuery(cmd)
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	withDaemon(cmd, func(ctx context.Context, c *adminClient) error {
		body, err := c.request(ctx, http.MethodGet, "/api/v1/names?"+query(), nil)
		if err != nil {
			return err
		}
		var names []admin.Name
		if err := json.Unmarshal(body, &names); err != nil {
			return fmt.Errorf("decode the daemon's response: %w", err)
		}
		if *asJSON {
			return json.NewEncoder(&safeJSON{out: s.out}).Encode(names)
		}
		return printNames(s.out, names)
	})
	return cmd
}

func printNames(out io.Writer, names []admin.Name) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tOWNER\tLAST\tREFUSED\tUSED\tPOSITION")
	for _, n := range names {
		position := quoteIfNeeded(string(n.Position))
		if p := parseProof(string(n.Position)); p.records > 0 {
			position = fmt.Sprintf("%d records of its input", p.records)
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%s\t%s\n", quoteIfNeeded(n.Name), quoteIfNeeded(n.Owner), n.Last, n.Refused,
			n.Used.Format(time.RFC3339), position)
	}
	return w.Flush()
}

// quoteIfNeeded keeps a terminal from obeying a user's text.
func quoteIfNeeded(text string) string {
	if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

func newNameForget(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "forget NAME", Short: "Forget a name, so that its producer starts from the beginning",
		Long: "Deletes the deduplication state and the saved position of a named producer. Stop the producer first. " +
			"Stored records are not deleted, so any that the producer sends again become duplicates. For weir " +
			"push, this resets every input that was pushed under the --name.",
		Example: "  weir name forget orders\n  weir name forget orders --owner 'user 1000'",
		Args:    cobra.ExactArgs(1),
	}
	query := nameQuery(cmd)
	postAndPrint(cmd, s, func() string { return "/api/v1/names/forget?" + query() })
	return cmd
}

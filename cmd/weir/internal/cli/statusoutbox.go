package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/sources/outboxsource"
)

// printOutbox writes the rows of the status table for a source that relays an outbox.
func printOutbox(w io.Writer, source string, o *outboxsource.Status) {
	role := o.Role
	switch o.Role {
	case outboxsource.RoleRelaying:
		role += " as " + admin.Printable(o.Name)
	case outboxsource.RoleStandby:
		if o.Holder != "" {
			role += "; " + admin.Printable(o.Holder) + " holds the lease"
		}
	}
	fmt.Fprintf(w, "%s source\ttable %s, %s\n", source, admin.Printable(o.Table), role)
	if o.Role == outboxsource.RoleRelaying || o.Role == outboxsource.RoleStandby { // the others have not seen the table
		fmt.Fprintf(w, "\t%s\n", describeWaitingRows(o))
	}
	if o.Role == outboxsource.RoleRelaying {
		fmt.Fprintf(w, "\t%d open, %d held, %d dead; %d finished since startup\n", o.OpenRows, o.HeldRows, o.DeadRows,
			o.FinishedRows)
	}
	if len(o.Sinks) > 1 && o.EstimatedRows > 0 {
		var counts []string
		for _, s := range o.Sinks {
			counts = append(counts, fmt.Sprintf("%d for %s", s.Waiting, s.Name))
		}
		fmt.Fprintf(w, "\twaiting: %s\n", strings.Join(counts, ", "))
	}
	for _, text := range o.Warnings {
		fmt.Fprintf(w, "\twarning: %s\n", admin.Printable(text))
	}
}

func describeWaitingRows(o *outboxsource.Status) string {
	if o.EstimatedRows == 0 {
		return "no rows waiting"
	}
	text := "about " + units.Count(o.EstimatedRows, "row") + " waiting"
	if o.OldestRowSeconds > 0 {
		text += ", the oldest is " + age(o.OldestRowSeconds) + " old"
	}
	return text
}

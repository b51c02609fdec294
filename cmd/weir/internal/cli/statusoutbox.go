package cli

import (
	"fmt"
	"io"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/base/units"
)

// printOutbox writes the rows of the status table for a source that relays an outbox.
func printOutbox(w io.Writer, source string, o *admin.Outbox) {
	role := o.Role
	switch o.Role {
	case admin.OutboxRelaying:
		role += " as " + admin.Printable(o.Name)
	case admin.OutboxStandby:
		role += "; " + admin.Printable(o.Holder) + " holds the lease"
	}
	fmt.Fprintf(w, "%s source\ttable %s, %s\n", source, admin.Printable(o.Table), role)
	if o.Role == admin.OutboxRelaying || o.Role == admin.OutboxStandby { // the others have not seen the table
		fmt.Fprintf(w, "\t%s\n", describeWaitingRows(o))
	}
	if o.Role == admin.OutboxRelaying {
		fmt.Fprintf(w, "\t%d open, %d held, %d dead; %d finished since startup\n", o.OpenRows, o.HeldRows, o.DeadRows,
			o.FinishedRows)
	}
	for _, text := range o.Warnings {
		fmt.Fprintf(w, "\twarning: %s\n", admin.Printable(text))
	}
}

func describeWaitingRows(o *admin.Outbox) string {
	if o.EstimatedRows == 0 {
		return "no rows waiting"
	}
	text := "about " + units.Count(o.EstimatedRows, "row") + " waiting"
	if o.OldestRowSeconds > 0 {
		text += ", the oldest is " + age(o.OldestRowSeconds) + " old"
	}
	return text
}

package cli

import (
	"fmt"
	"io"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/engine/handoff"
	"github.com/weir-agent/weir/internal/base/units"
)

// printHandoff writes the rows of the status table for the hand-off. h may be nil.
func printHandoff(w io.Writer, h *handoff.Status) {
	if h == nil {
		return
	}
	fmt.Fprintf(w, "handoff\t%s copied, %d not yet", units.Count(h.CopiedRecords, "record"), h.UncopiedRecords)
	if h.UncopiedRecords > 0 {
		fmt.Fprintf(w, " (%s)", units.RoundTime(seconds(h.UncopiedAgeSeconds)))
	}
	if h.ListedAt == nil {
		fmt.Fprintln(w, "; other backlogs not listed yet")
	} else {
		fmt.Fprintf(w, "; %s, %d unclaimed\n", units.Count(h.OtherBacklogs, "other backlog"), h.UnclaimedBacklogs)
	}
	fmt.Fprintf(w, "\t%s\n", admin.Printable(h.Target))
	if h.RecordsInAdoptedBacklogs+h.RecordsInUnclaimedBacklogs > 0 {
		fmt.Fprintf(w, "\t%s in adopted backlogs, %d in unclaimed ones\n",
			units.Count(h.RecordsInAdoptedBacklogs, "record"), h.RecordsInUnclaimedBacklogs)
	}
	if h.Adoptions > 0 {
		fmt.Fprintf(w, "adopted\t%s with %s since startup; %d in progress, %d from an expired lease\n",
			units.Count(h.Adoptions, "backlog"), units.Count(h.AdoptedRecords, "record"), h.AdoptedBacklogs,
			h.ExpiredAdoptions)
	}
}

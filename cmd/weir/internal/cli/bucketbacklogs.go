package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/engine/handoff"
	"github.com/weir-agent/weir/internal/base/units"
)

// This file has what weir drain wait, weir drain discard and weir erase say about the hand-off's bucket.

// listBacklogs makes the status busy until it covers the backlogs that the bucket has now, and returns that status.
func listBacklogs(ctx context.Context, c *adminClient) (admin.Status, error) {
	if _, err := c.request(ctx, http.MethodPost, "/api/v1/handoff/list", nil); err != nil {
		return admin.Status{}, err
	}
	return c.status(ctx)
}

// describeBucketWait says what a wait is for once this weir has no records left, or returns "".
func describeBucketWait(st *admin.Status) string {
	h := st.Handoff
	switch {
	case h == nil || undelivered(st) > 0:
		return ""
	case h.Busy && h.Failure != "":
		return "the backlogs in the bucket (" + admin.Printable(h.Failure) + ")"
	case h.OtherBacklogs > 0:
		return units.Count(h.OtherBacklogs, "backlog") + " in the bucket"
	case h.Busy:
		return "the backlogs in the bucket"
	}
	return ""
}

// describeOtherBacklogs lists the backlogs that an idle daemon does not deliver.
func describeOtherBacklogs(h *handoff.Status) (parts []string) {
	if h == nil {
		return nil
	}
	if held := h.HeldBacklogs(); held > 0 {
		parts = append(parts, units.Count(held, "backlog")+" in the bucket that other weirs hold")
	}
	if h.UnclaimedBacklogs > 0 {
		parts = append(parts, units.Count(h.UnclaimedBacklogs, "backlog")+" in the bucket that this weir cannot adopt")
	}
	return parts
}

// printKeptBacklogs names each backlog that an erasure has left in the bucket.
func printKeptBacklogs(w io.Writer, h *handoff.Status) {
	if h == nil {
		return
	}
	where := admin.Printable(h.Target)
	for _, name := range h.OwnBacklogs {
		fmt.Fprintf(w, "kept %s%s/, the copies of this weir's undelivered records\n", where, name)
	}
	for _, b := range h.Backlogs {
		fmt.Fprintf(w, "kept %s%s/, the backlog of another weir (%s), which may still have delivered records\n", where,
			b.Name, b.State)
	}
	if unnamed := h.OtherBacklogs - len(h.Backlogs); unnamed > 0 {
		fmt.Fprintf(w, "kept %s in %s\n", units.Count(unnamed, "further backlog"), where)
	}
}

// printUndiscardedBacklogs says that a discard has not covered the backlogs of other weirs.
func printUndiscardedBacklogs(w io.Writer, h *handoff.Status, sink string) {
	if h == nil {
		return
	}
	for _, b := range h.Backlogs {
		if b.Sink == sink {
			fmt.Fprintf(w, "kept %s%s/, the backlog of another weir (%s), which will still be delivered\n",
				admin.Printable(h.Target), b.Name, b.State)
		}
	}
}

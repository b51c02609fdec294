package cli

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/wab/record"
)

// shownEdges is how many edges fit on the screen.
const shownEdges = 20

// printHub writes the address of a weida source, and its first edges.
func printHub(out io.Writer, hub admin.Hub, now time.Time) error {
	if hub.Consumes {
		fmt.Fprintf(out, "Source %s consumes %s\nwith the key %s\n", hub.Source, hub.URL, hub.Key)
	} else {
		fmt.Fprintf(out, "Edges reach source %s at %s\n", hub.Source, hub.URL)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if len(hub.Edges) > 0 {
		fmt.Fprintln(w, "EDGE\tLAST CONTACT\tRECORDS/S\tBACKLOG")
	}
	for _, e := range hub.Edges[:min(len(hub.Edges), shownEdges)] {
		contact, backlog := "none", "-"
		if e.Connected {
			contact = "connected"
		} else if !e.LastContact.IsZero() {
			contact = units.RoundTime(now.Sub(e.LastContact)) + " ago"
		}
		if e.Backlog != nil {
			backlog = fmt.Sprint(*e.Backlog)
		}
		quoted := strconv.Quote(e.Name) // a certificate chooses it, and it must not steer the terminal
		fmt.Fprintf(w, "%s\t%s\t%.0f\t%s\n", quoted[1:len(quoted)-1], contact, e.Rate, backlog)
	}
	if more := len(hub.Edges) - shownEdges; more > 0 {
		fmt.Fprintf(w, "and %d more, which --json lists\n", more)
	}
	fmt.Fprintln(w)
	printRefused(w, hub.Refused)
	return w.Flush()
}

func printRefused(w io.Writer, refused []admin.RefusedPeer) {
	if len(refused) == 0 {
		return
	}
	fmt.Fprintln(w, "REFUSED\tADDRESS\tREASON")
	for _, p := range refused[:min(len(refused), shownEdges)] {
		quoted := strconv.Quote(cmp.Or(p.Name, p.Key))
		fmt.Fprintf(w, "%s\t%s\t%s\n", quoted[1:len(quoted)-1], p.Address, p.Reason)
	}
	if more := len(refused) - shownEdges; more > 0 {
		fmt.Fprintf(w, "and %d more, which --json lists\n", more)
	}
	fmt.Fprintln(w)
}

// firstWeir is the origin of a forwarded record in printable form. Its id is the one that sinks get.
type firstWeir struct {
	ID       record.ID `json:"id"`
	Segment  string    `json:"segment"`
	Index    uint64    `json:"index"`
	Appended time.Time `json:"appended"`
	Host     string    `json:"host"`
	Source   string    `json:"source"`
	Peer     string    `json:"peer"`
	// IsShortened says that the payload is shown as it is stored, because its end is not on the disk.
	IsShortened bool `json:"is_shortened,omitempty"`
}

// unwrap returns the payload of a stored record, and its origin if it was forwarded. One that cannot be opened is
// shown as it is.
func unwrap(opener *opening.Opener, stored record.Record) ([]byte, *firstWeir) {
	r := stored
	isWhole, err := opener.Identify(&r)
	isForwarded := !isWhole || len(r.Payload) != len(stored.Payload)
	if err != nil || !isForwarded {
		return stored.Payload, nil
	}
	return r.Payload, &firstWeir{
		ID: r.ID, Segment: r.Segment, Index: r.Index, Appended: r.Appended,
		Host: r.Origin.Host, Source: r.Origin.Source, Peer: r.Origin.Peer, IsShortened: !isWhole,
	}
}

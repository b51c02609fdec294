package durability

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
)

// tally is the outcome of one or more runs of an experiment.
type tally struct {
	runs      int
	acked     int
	lost      int // acked before the fault, and missing
	falseAcks int // acked during the fault, and missing
}

// tallies holds the outcomes by experiment. It is safe for concurrent use.
type tallies struct {
	mu   sync.Mutex
	rows map[string]tally
}

// experiments collects the results of all tests. TestMain prints it for make faults.
var experiments tallies

func (t *tallies) add(experiment string, b tally) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rows == nil {
		t.rows = map[string]tally{}
	}
	t.rows[experiment] = t.rows[experiment].plus(b)
}

func (a tally) plus(b tally) tally {
	return tally{a.runs + b.runs, a.acked + b.acked, a.lost + b.lost, a.falseAcks + b.falseAcks}
}

// String returns a table with a row for each experiment and their sum.
func (t *tallies) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 3, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "runs\tacked\tlost\tfalse acks\t   experiment")
	var all tally
	row := func(name string, r tally) {
		fmt.Fprintf(w, "%d\t%d\t%d\t%d\t   %s\n", r.runs, r.acked, r.lost, r.falseAcks, name)
	}
	for _, name := range slices.Sorted(maps.Keys(t.rows)) {
		row(name, t.rows[name])
		all = all.plus(t.rows[name])
	}
	row("all", all)
	w.Flush() // writing to a strings.Builder cannot fail
	return b.String()
}

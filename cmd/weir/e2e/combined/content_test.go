//go:build faults && linux

package combined

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
)

// This file has what docs/guides/routing.md, "Routing by content", adds to a history.

// A selection is the rules of a sink, which read the last digit of a record's number.
type selection struct {
	only, except string // TOML values, or ""
	digits       []int  // that they select
}

var selections = []selection{
	{digits: []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}},
	{only: `["{.n}=*0"]`, digits: []int{0}},
	{except: `["{.n}=*7"]`, digits: []int{0, 1, 2, 3, 4, 5, 6, 8, 9}},
	{only: `["{.n}=*0", "{.n}=*2", "{.n}=*4", "{.n}=*6", "{.n}=*8"]`, digits: []int{0, 2, 4, 6, 8}},
	{only: `["{.key}/{.n}=*/*1", "{.n}=*2", "{.n}=*3"]`, except: `["{.n}=*3", "{.absent}=*"]`, digits: []int{1, 2}},
}

// restSink takes what no rule selects. It is no part of the model.
const restSink = "\n[[sink]]\nname = \"rest\"\ntype = \"discard\"\n"

func (s selection) wants(r *record) bool { return slices.Contains(s.digits, r.number%10) }

// selection returns the present rules of d, which its setting "rules" chooses.
func (d *destination) selection() selection { return selections[d.settings.number("rules", 0)] }

// addTo replaces the setting "rules" of a sink's table by those of weir.
func (s selection) addTo(table settings) {
	delete(table, "rules")
	for key, value := range map[string]string{"only": s.only, "except": s.except} {
		if value != "" {
			table[key] = value
		}
	}
}

// meetRules notes what the present rules of d say about a record.
func (d *destination) meetRules(r *record) {
	c := &d.claims[r.number]
	if d.selection().wants(r) {
		c.wasWanted = true
	} else {
		c.mayBeFiltered = true
		c.unordered = true // later rules may select it, after later records of its key have arrived
	}
}

// checkSelected holds the rule that a request has only records that the rules of its run select. A letter that was
// requeued, by an operator or by a merge, needs only to have been selected once.
func (m *model) checkSelected(d *destination, r *record, run int) {
	isExempt := d.hasRequeued && d.claims[r.number].wasWanted && run != replayRun
	if rules := d.selectionOfRun[run]; !rules.wants(r) && !isExempt {
		m.violate("route", "destination %d got %v, but its rules are %+v", d.slot, r, rules)
	}
}

// checkOwnID checks the id of a sink with id_from, and returns the id that the other rules may take for weir's.
func (m *model) checkOwnID(d *destination, payload []byte, id string) string {
	if d.settings["id_from"] == "" {
		return id
	}
	if r := m.identify(payload, ""); r != nil {
		value := strconv.Itoa(r.number)
		want := fmt.Sprintf("sha256:%x", sha256.Sum256(fmt.Appendf(nil, "weir id_from\n%d:%s", len(value), value)))
		if id != want {
			m.violate("id", "%v came as %s, and its own id is %s", r, id, want)
		}
	}
	return ""
}

// changeRules gives a sink other rules, by a reload or a restart.
func (h *history) changeRules(d *destination, variant int) {
	if d.settings["rules"] == "" { // then the sink for the other records may be missing too
		return
	}
	h.happen("changed rule")
	restarts := variant%3 == 0
	if restarts {
		h.end(variant / 3)
	}
	d.settings["rules"] = strconv.Itoa(variant % len(selections))
	for _, r := range h.model.records {
		d.meetRules(r)
	}
	if restarts {
		h.start()
	} else {
		h.reload()
	}
}

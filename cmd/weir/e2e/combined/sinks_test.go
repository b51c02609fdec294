//go:build faults && linux

package combined

import (
	"fmt"
	"slices"
)

// This file has the steps of docs/guides/routing.md, "Changing the sinks".

// configureFirstSinks gives the model the sinks that the plan starts with.
func (h *history) configureFirstSinks() {
	count := h.settings.number("site.sinks", 1)
	for slot, d := range h.model.destinations[:count] {
		h.nameSink(d)
		if h.settings["site.routed"] != "" && slot > 0 {
			d.sources = h.someSources(slot)
		}
	}
	if count == 1 {
		h.model.destinations[0].name = singleSink
	}
	h.noteSelections()
}

// nameSink gives a destination's sink a name that is new.
func (h *history) nameSink(d *destination) {
	h.names++
	d.name = fmt.Sprintf("to%d-%d", d.slot, h.names)
	d.used = true
}

// someSources returns the subset of the sources that has that number. The empty one stands for all.
func (h *history) someSources(subset int) (sources []string) {
	for i, source := range h.settings.sources() {
		if subset>>i&1 == 1 {
			sources = append(sources, source)
		}
	}
	return sources
}

func (h *history) noteSelections() {
	for _, d := range h.model.sinks() {
		for _, source := range h.settings.sources() {
			if d.selects(source) && !slices.Contains(d.selected, source) {
				d.selected = append(d.selected, source)
			}
		}
	}
}

// changeSinks ends the daemon, applies a change, moves the claims as the manual says, and starts the daemon.
func (h *history) changeSinks(event string, variant int, change func()) {
	h.awaitDue()
	if variant%2 == 0 { // so that the newest records are in the WAL, wherever the others wait
		h.send("socket", 12, mixedKeys)
	}
	h.status()
	h.happen(event)
	h.end(variant)
	var before [destinations]destination
	for slot, d := range h.model.destinations {
		before[slot] = *d
	}
	change()
	h.routeEverySource()
	h.noteSelections()

	// On a full disk, a start may be unable to store a sink's target, or a cursor that it needs.
	mustContinue := !h.hadDiskFault && !h.disk.isFull
	slowest := 0
	handsOver := false
	for slot, d := range h.model.destinations {
		if old := &before[slot]; old.name != "" {
			slowest = max(slowest, d.backlogBound)
			keepsLetters := d.name == old.name || mustContinue
			handsOver = handsOver || !keepsLetters || len(h.gained(d, old)) > 0
			h.handOver(d, keepsLetters)
		}
	}
	for _, d := range h.model.sinks() {
		old := &before[d.slot]
		d.backlogBound = slowest
		gained := h.gained(old, d)
		continues := old.name != "" && h.model.applies(sinkContinues, d, mustContinue)
		regains := slices.ContainsFunc(gained, func(source string) bool { return slices.Contains(old.selected, source) })
		if !continues || regains {
			d.allowRepeats()
		}
		if !continues || len(gained) > 0 {
			d.knownFrom = len(h.model.records)
		}
		mayInherit := handsOver && (!d.isOrdered() || d.knownFrom > 0)
		if !continues || mayInherit || !slices.Equal(d.sources, old.sources) {
			h.suspendBalance(d)
		}
	}
	h.noteLimits()
	h.backup = nil
	h.startResumed()
}

// gained returns the sources that a sink selects after a change, and did not select before it.
func (h *history) gained(before, after *destination) []string {
	return slices.DeleteFunc(slices.Clone(h.settings.sources()), func(source string) bool {
		return before.selects(source) || !after.selects(source)
	})
}

// routeEverySource gives the first sink the sources that have none, as weir demands.
func (h *history) routeEverySource() {
	sinks := h.model.sinks()
	for _, source := range h.settings.sources() {
		if !slices.ContainsFunc(sinks, func(d *destination) bool { return d.selects(source) }) {
			sinks[0].sources = append(slices.Clone(sinks[0].sources), source)
		}
	}
}

// handOver moves the undelivered records of each source that a sink has lost to the sinks that select the source.
func (h *history) handOver(d *destination, keepsLetters bool) {
	for i, r := range h.model.records {
		c := &d.claims[i]
		staysWithSink := d.selects(r.source) && keepsLetters
		if staysWithSink || c.stage >= confirmed {
			continue
		}
		r.handedOver = r.handedOver || d.troubled || r.isStuck()
		for _, heir := range h.model.sinks() {
			// A requeued letter can arrive ahead of the backlog that another sink has in the WAL.
			if r.handedOver && heir != d {
				heir.claims[i].unordered = true
			}
			// A sink cannot prove that it has the records from before its time, so it gets their letters.
			if theirs := &heir.claims[i]; heir != d && i < heir.knownFrom && theirs.stage != absent {
				heir.calm = false
				theirs.stage = arrived
				theirs.unordered = true
			}
		}
		if d.selects(r.source) {
			c.inherited = c.inherited || r.bad // a dead letter stays under the old name
			continue                           // a renamed sink keeps its claims, and their order
		}
		isOwed := c.routed && c.stage == absent && !c.mayBeLost
		keeper := c.keeper
		if mayBeDead := r.bad && d.troubled; mayBeDead && d.name != "" {
			keeper = d
		}
		c.routed = false
		c.unordered = true
		for _, heir := range h.model.sinks() {
			if isOwed && heir.selects(r.source) && !heir.claims[i].routed {
				heir.claims[i].inherited = true
				heir.claims[i].keeper = keeper
				heir.claims[i].routed = true
				heir.claims[i].unordered = true
			}
		}
	}
}

func (h *history) addSink(_ *destination, variant int) {
	slot := slices.IndexFunc(h.model.destinations[:], func(d *destination) bool { return !d.used })
	if slot < 0 || len(h.model.sinks()) == mostSinks {
		return
	}
	h.changeSinks("added sink", variant, func() {
		d := h.model.destinations[slot]
		h.nameSink(d)
		if h.settings["site.routed"] != "" {
			d.sources = h.someSources(variant)
		}
	})
}

func (h *history) removeSink(d *destination, variant int) {
	if len(h.model.sinks()) > 1 {
		h.changeSinks("removed sink", variant, func() { d.name = "" })
	}
}

func (h *history) renameSink(d *destination, variant int) {
	h.changeSinks("renamed sink", variant, func() { h.nameSink(d) })
}

func (h *history) reroute(d *destination, variant int) {
	if len(h.settings.sources()) > 1 && len(h.model.sinks()) > 1 {
		h.changeSinks("changed route", variant, func() { d.sources = h.someSources(variant) })
	}
}

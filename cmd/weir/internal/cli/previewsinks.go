package cli

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/engine/sinkplan"
	"github.com/weir-agent/weir/internal/base/units"
)

// describeSinks says what becomes of each sink. It returns nothing if the sinks are those of the last run.
func describeSinks(plan *sinkplan.Plan) (lines []string) {
	isKept := func(s sinkplan.Sink) bool { return s.Origin == sinkplan.Kept && s.TakesTargetOf == "" }
	isAdded := func(s sinkplan.Sink) bool { return s.Origin == sinkplan.Added }
	allAre := func(is func(sinkplan.Sink) bool) bool {
		return !slices.ContainsFunc(plan.Sinks, func(s sinkplan.Sink) bool { return !is(s) })
	}
	isFirstStart := allAre(isAdded)
	if len(plan.Removed) == 0 && (allAre(isKept) || isFirstStart) {
		return nil
	}
	for _, s := range plan.Sinks {
		switch s.Origin {
		case sinkplan.Kept:
			lines = append(lines, fmt.Sprintf("sink %s continues where it stopped", s.Name))
		case sinkplan.Renamed:
			lines = append(lines, fmt.Sprintf("sink %s is sink %s under a new name. It continues where that stopped, and "+
				"keeps its balance and its dead letters", s.Name, s.Was))
		case sinkplan.Added:
			lines = append(lines, fmt.Sprintf("sink %s is new, and starts where the slowest sink is%s", s.Name,
				describeDoubt(s)))
		}
		if s.TakesTargetOf != "" {
			lines = append(lines, fmt.Sprintf("sink %s gets the target that sink %s had, but not its waiting records. That "+
				"endpoint can therefore miss records, and get others again. To move names between sinks, first give each "+
				"an unused name, and restart weir", s.Name, s.TakesTargetOf))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(plan.Removed)) {
		lines = append(lines, fmt.Sprintf("sink %s is removed", name))
	}
	return lines
}

// describeDoubt says why a new sink does not continue one that is removed, and how to make it do so.
func describeDoubt(s sinkplan.Sink) string {
	const risk = ". If it is a renamed sink, it can get records again, because "
	switch s.Doubt {
	case sinkplan.TargetUnknown:
		return risk + "the last run did not store the sinks' targets, as versions before 1.8.0 do not. To avoid " +
			"that, first start this version once with the old names"
	case sinkplan.Ambiguous:
		return risk + "several of the changed sinks have its type and target. To avoid that, rename one sink at a time"
	case sinkplan.QueueInUse:
		return risk + "an earlier sink of that name has left a dead-letter queue. To avoid that, choose another name"
	case sinkplan.Unreadable:
		return risk + "some cursors cannot be read"
	case sinkplan.NoDoubt:
	}
	return ""
}

// describeCopies gives the size of each sink's backfill.
func describeCopies(migrations []inventory.Migration) (lines []string) {
	for _, from := range migrations {
		for _, to := range slices.Sorted(maps.Keys(from.Copies)) {
			copies := from.Copies[to]
			lines = append(lines, fmt.Sprintf("to keep the order, sink %s first gets a copy of %s (%s) that sink %s has "+
				"spilled or parked", to, units.Count(copies.Records, "record"), units.RoundSize(copies.Bytes), from.Sink))
		}
	}
	return lines
}

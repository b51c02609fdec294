//go:build faults && linux

package combined

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A rule is one of the oracle's rules that a step can suspend. The others hold at all times.
type rule string

const (
	deliveredHasArrived rule = "delivered is at most what arrived"
	missingIsShown      rule = "a missing record shows as undelivered"
	storedIsAcked       rule = "stored agrees with what was acked and sent"
	lossIsCounted       rule = "a lost record is counted as given up"
	nothingIsUnknown    rule = "no record is unknown, damaged or wrongly dead"
	firstArrivalInOrder rule = "first arrivals are in order"
	keyEndsOnNewest     rule = "a key ends on its newest record"
	sinkContinues       rule = "a sink that continues gets nothing twice"
	replaySkipsWaiting  rule = "a replay sends no waiting record"
	replaySucceeds      rule = "a replay to a healthy endpoint succeeds"
	rescueSucceeds      rule = "a rescue to a healthy endpoint succeeds"
	erasureIsComplete   rule = "an erasure of an idle daemon leaves no record"
)

var rules = []rule{
	deliveredHasArrived, missingIsShown, storedIsAcked, lossIsCounted, nothingIsUnknown, firstArrivalInOrder,
	keyEndsOnNewest, sinkContinues, replaySkipsWaiting, replaySucceeds, rescueSucceeds, erasureIsComplete,
}

// An occasion is a step and a sink for which a rule was due. Counting these, rather than calls, keeps the figures
// independent of how often a busy machine polls.
type occasion struct {
	rule       rule
	step, slot int
}

// applies notes that a rule is due, and returns isOn.
func (m *model) applies(r rule, d *destination, isOn bool) bool {
	o := occasion{r, m.step, d.slot}
	m.evaluated[o] = m.evaluated[o] || isOn
	return isOn
}

// ruleUse adds up the occasions of several histories.
type ruleUse struct {
	histories      int
	due, evaluated map[rule]int
}

func newRuleUse() *ruleUse { return &ruleUse{due: map[rule]int{}, evaluated: map[rule]int{}} }

func (u *ruleUse) add(history map[occasion]bool) {
	u.histories++
	for o, wasOn := range history {
		u.due[o.rule]++
		if wasOn {
			u.evaluated[o.rule]++
		}
	}
}

// rare returns the rules that were on for less than a third of their occasions, or never. A small sample proves
// neither, because one history can suspend a rule throughout.
func (u *ruleUse) rare() (found []rule) {
	for _, r := range rules {
		isMostlyOff := u.histories >= 10 && u.due[r] >= 30 && 3*u.evaluated[r] < u.due[r]
		isNeverOn := u.histories >= 100 && u.evaluated[r] == 0
		if isMostlyOff || isNeverOn {
			found = append(found, r)
		}
	}
	return found
}

func (u *ruleUse) table() string {
	var text strings.Builder
	for _, r := range rules {
		fmt.Fprintf(&text, "%6d of %6d  %s\n", u.evaluated[r], u.due[r], r)
	}
	return text.String()
}

func TestARuleThatStaysSuspendedIsReported(t *testing.T) {
	use := newRuleUse()
	for range 10 {
		m := newModel(nil)
		for m.step = range stepsInAPlan {
			m.applies(storedIsAcked, m.destinations[0], m.step < 3)
			m.applies(lossIsCounted, m.destinations[0], m.step != 3)
		}
		use.add(m.evaluated)
	}
	if got := use.rare(); !slices.Equal(got, []rule{storedIsAcked}) {
		t.Errorf("the rare rules are %q in:\n%s", got, use.table())
	}
}

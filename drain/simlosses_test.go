package drain_test

import (
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab/record"
)

// lossAccount compares the records that have vanished with those that the drains have counted as lost. A record that a
// crash brings back can do both again.
type lossAccount struct {
	vanished        uint64
	ofEarlierDrains uint64
	// resends has the records that arrived before the last start, but that weir still holds, and how often each arrived.
	resends map[int]int
}

// expectResends finds the records that the next drain will send again.
func (m *mixed) expectResends() {
	m.losses.resends = map[int]int{}
	for n, isHeld := range m.held() {
		if accepted := m.e.records[n].accepted; isHeld && accepted > 0 {
			m.losses.resends[n] = accepted
		}
	}
}

// held tells for each record whether it is in the log or in the store.
func (m *mixed) held() []bool {
	held := make([]bool, len(m.positions))
	for _, n := range m.inLog() {
		held[n] = true
	}
	for n, r := range m.e.records {
		held[n] = held[n] || m.dead.Has(r.id)
	}
	return held
}

func (m *mixed) countedLosses() uint64 {
	n := m.losses.ofEarlierDrains
	for _, st := range m.drain.Stats().Shards {
		n += st.Expired + st.Discarded
	}
	return n
}

// mayBeGivenUp reports whether the operator has allowed the loss of a record.
func (m *mixed) mayBeGivenUp(r *simRecord) bool { return m.discarding.Load() || m.isTooOld(r) }

func (m *mixed) isTooOld(r *simRecord) bool {
	age := min(time.Since(r.pushed), time.Since(m.opts.Started))
	return m.opts.MaxAge > 0 && age > m.opts.MaxAge
}

// newlyVanished returns the records that have left weir without arriving since the last call.
func (m *mixed) newlyVanished() (numbers []int) {
	held := m.held()
	m.locked(func() {
		for n, r := range m.e.records {
			hasVanished := !held[n] && r.accepted == 0 && r.dropped.IsZero()
			if hasVanished && !r.vanished {
				numbers = append(numbers, n)
				r.givenUp = true
			}
			r.vanished = hasVanished
		}
		for n, accepted := range m.losses.resends {
			if r := m.e.records[n]; !held[n] {
				delete(m.losses.resends, n)
				wasNotResent := r.accepted == accepted // which leaves a gap in the order of its key
				r.givenUp = r.givenUp || wasNotResent && m.mayBeGivenUp(r)
			}
		}
	})
	return numbers
}

// checkLosses checks that each record is at the endpoint, in the log or in the store, unless its loss was allowed and
// is counted.
func (m *mixed) checkLosses() {
	for _, n := range m.newlyVanished() {
		m.losses.vanished++
		switch {
		case m.discarding.Load():
			m.counts["discarded records"]++
		case m.isTooOld(m.e.records[n]):
			m.counts["expired records"]++
		default:
			m.fail("safe", "record %d is lost", n)
		}
	}
	if counted := m.countedLosses(); m.losses.vanished > counted {
		m.fail("no silent loss", "%d records were given up, but only %d are counted", m.losses.vanished, counted)
	}
}

// checkDiscard checks that a discard has taken only backlog, and all of it if it was whole.
func (m *mixed) checkDiscard(before map[record.ID]deadletter.Letter, whole bool) {
	after := m.letters()
	for n, r := range m.e.records {
		if letter, ok := before[r.id]; ok && r.vanished && letter.Kind() != deadletter.Spilled {
			m.fail("safe", "a discard took record %d, whose letter was of kind %d", n, letter.Kind())
		}
		if whole && r.accepted == 0 && after[r.id].Kind() == deadletter.Spilled && !m.isTooOld(r) {
			m.fail("discard", "the spilled record %d is left", n)
		}
	}
	if left := m.inLog(); whole && len(left) > 0 {
		m.fail("discard", "records are left in the log: %v", left)
	}
}

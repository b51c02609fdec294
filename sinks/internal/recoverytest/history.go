package recoverytest

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab/record"
)

// timeout ends a scenario in which delivery does not resume. It is shorter than the five minutes after which a Kafka
// client refreshes its metadata, so that the refresh cannot hide a client that is stuck.
const timeout = 3 * time.Minute

// addressed is a record and its target.
type addressed struct {
	record.Record
	target string
}

// history sends the records of a scenario, and notes which of them the server must have. It is safe for concurrent use.
type history struct {
	Fixture
	t        *testing.T
	deadline time.Time

	mu      sync.Mutex
	records int         // guarded by mu
	dropped bool        // the target has been dropped; guarded by mu
	owed    []addressed // guarded by mu
	reason  string      // of the last failure; guarded by mu
}

func newHistory(t *testing.T, f Fixture) *history {
	return &history{Fixture: f, t: t, deadline: time.Now().Add(timeout)}
}

// newRecords returns a new record for each target.
func (h *history) newRecords(targets ...string) []addressed {
	h.mu.Lock()
	defer h.mu.Unlock()
	var all []addressed
	for _, target := range targets {
		h.records++
		r := sinktest.BatchAt(h.records, fmt.Sprintf(`{"to":%q,"n":%d}`, target, h.records)).Records[0]
		r.Origin = &record.Origin{Host: target}
		all = append(all, addressed{r, target})
	}
	return all
}

func (h *history) beginFault() {
	h.Break()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropped = h.Drops
}

// attempt calls the sink once, and returns the records that are not delivered.
func (h *history) attempt(records []addressed) (left []addressed) {
	b := sinks.Batch{Attempt: 1}
	for _, r := range records {
		b.Records = append(b.Records, r.Record)
	}
	b.Key = record.BatchKey(b.Records)
	h.mu.Lock()
	mayBeDropped := h.Drops && !h.dropped // a call that overlaps the drop may have reached the old target
	h.mu.Unlock()

	out := h.Sink.Deliver(h.t.Context(), b)

	h.mu.Lock()
	defer h.mu.Unlock()
	for i, r := range records {
		switch o := out[i]; o.Verdict {
		case sinks.Delivered:
			if r.target != h.Target || !mayBeDropped {
				h.owed = append(h.owed, r)
			}
		case sinks.Retry, sinks.Hold:
			left = append(left, r)
			h.reason = o.Reason
		default:
			h.t.Errorf("%s is blamed for the fault: %+v", r.Payload, o)
		}
	}
	return left
}

// deliver repeats the attempt until all records are delivered.
func (h *history) deliver(records []addressed) {
	for len(records) > 0 && h.mayContinue() {
		records = h.attempt(records)
		if len(records) > 0 && h.Other != "" {
			// A sink reconnects after several failures in a row. Records for another target prevent that.
			h.attempt(h.newRecords(h.Other))
		}
	}
}

// mayContinue reports whether the scenario has neither failed nor timed out.
func (h *history) mayContinue() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.t.Failed() && time.Now().After(h.deadline) {
		h.t.Errorf("the scenario has not ended after %v; the last failure: %q", timeout, h.reason)
	}
	return !h.t.Failed()
}

// check compares the delivered records with the server. No call may be running.
func (h *history) check() {
	stored := map[string]map[sinktest.Stored]bool{}
	var missing []string
	for _, r := range h.owed {
		if stored[r.target] == nil {
			stored[r.target] = map[sinktest.Stored]bool{}
			for _, found := range h.Stored(r.target) {
				stored[r.target][found] = true
			}
		}
		if !stored[r.target][sinktest.Stored{ID: r.ID.String(), Payload: string(r.Payload)}] {
			missing = append(missing, string(r.Payload))
		}
	}
	if len(missing) > 0 {
		h.t.Errorf("%d of %d delivered records are not on the server, such as %s",
			len(missing), len(h.owed), missing[0])
	}
}

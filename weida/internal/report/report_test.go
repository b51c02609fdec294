package report

import "testing"

// Reports wait for a slot in FIFO order, and those beyond the limit are dropped.
func TestWaitingReportsAreBounded(t *testing.T) {
	l := NewLink(Options{MaxActive: 1})
	if !l.acquire(&Reporter{}) {
		t.Fatal("the first report got no slot")
	}
	first, last, beyond := &Reporter{}, &Reporter{}, &Reporter{}
	waiting := append(append([]*Reporter{first}, make([]*Reporter, maxWaitingReports-2)...), last)
	for i, r := range waiting {
		if r == nil {
			waiting[i] = &Reporter{}
		}
		if l.acquire(waiting[i]) {
			t.Fatalf("report %d got a slot, want it queued", i)
		}
	}
	if l.acquire(beyond) || !beyond.ended || last.ended {
		t.Errorf("ended: %v over the limit and %v within it, want true and false", beyond.ended, last.ended)
	}
	for i, want := range waiting {
		if got := l.release(); got != want {
			t.Fatalf("the slot did not go to report %d", i)
		}
	}
	if l.release() != nil || !l.acquire(&Reporter{}) {
		t.Error("the slot was not released")
	}
}

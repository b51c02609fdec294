//go:build !nopostgres

package outboxsource

import (
	"testing"
	"time"
)

func TestWhenConfirmedRowsAreFinished(t *testing.T) {
	later := time.Now().Add(time.Hour)
	for name, c := range map[string]struct {
		confirmed, kept int
		isLocked        bool
		at              time.Time
		isDue           bool
	}{
		"no rows":                     {at: later.Add(time.Hour)},
		"a few rows are collected":    {confirmed: 4, at: later, isDue: true},
		"half of max_rows is enough":  {confirmed: 5, isDue: true},
		"a locked table gets a pause": {confirmed: 5, isLocked: true, at: later, isDue: true},
		"kept rows have their own":    {kept: 1, at: later.Add(time.Hour), isDue: true},
	} {
		r := newRelay(&Options{MaxRows: 10, Lease: time.Minute}, Host{}, "me", nil)
		r.window.finishing = make([]*row, c.confirmed)
		r.window.kept = make([]*row, c.kept)
		r.window.retryKeptAt = later.Add(time.Hour)
		r.finishAt = later
		r.isTableLocked = c.isLocked
		at, isDue := r.finishDueAt()
		if !at.Equal(c.at) || isDue != c.isDue {
			t.Errorf("%s: got %v, %t", name, at, isDue)
		}
		if at.IsZero() {
			continue
		}
		if err := r.finishIfDue(t.Context()); err != nil || !r.finishAt.Equal(later) {
			t.Errorf("%s: it has begun to finish rows: %v", name, err)
		}
	}
}

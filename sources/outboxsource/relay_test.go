//go:build !nopostgres

package outboxsource

import "testing"

// A standby answers weir drain wait too, but it has no term to ask.
func TestAStandbyHasNoUnfinishedCopies(t *testing.T) {
	if copies := new(relay).unfinished(); len(copies) > 0 {
		t.Errorf("got %v", copies)
	}
}

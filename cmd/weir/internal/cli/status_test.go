package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

// Trouble with delivery must not hide trouble with the disk.
func TestStatusHidesOnlyWarningsThatTheSummaryCovers(t *testing.T) {
	for warning, want := range map[string]bool{
		`shard 0: step "cursor" has been failing`:    true,
		"shard 0: 2 sink calls are hung":             true,
		"shard 0: weir is retrying. Last error: 503": false,
	} {
		st := admin.Status{Warnings: []string{warning}, Answers: admin.Answers{Delivered: admin.Answer{Level: "warn"}}}
		var out strings.Builder
		if err := printStatus(&out, st, time.Now()); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(out.String(), warning); got != want {
			t.Errorf("%q: got shown = %v, want %v", warning, got, want)
		}
	}
}

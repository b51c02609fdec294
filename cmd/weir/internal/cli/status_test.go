package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

// Trouble with delivery must not hide trouble with the disk.
func TestStatusShowsEachConditionOnce(t *testing.T) {
	st := admin.Status{
		Level: admin.Warn, Answers: admin.Answers{Delivered: admin.Answer{Level: admin.Warn, Text: "an outage"}},
		Conditions: []admin.Condition{{Fact: "an outage", Headline: true}, {Fact: "a failing disk"}},
		Warnings:   []string{"an outage", "a failing disk"},
	}
	var out strings.Builder
	if err := printStatus(&out, st, time.Now()); err != nil {
		t.Fatal(err)
	}
	for _, fact := range st.Warnings {
		if n := strings.Count(out.String(), fact); n != 1 {
			t.Errorf("%q is shown %d times", fact, n)
		}
	}
}

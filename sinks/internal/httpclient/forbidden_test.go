package httpclient

import (
	"slices"
	"testing"
	"time"
)

func TestA403ReplacesTheTokenAtMostEvery30Seconds(t *testing.T) {
	t.Parallel()
	start := time.Date(2026, 5, 6, 7, 8, 9, 0, time.UTC)
	var f forbidden
	var replaced []int
	for _, second := range []int{0, 1, 29, 30, 59, 1000, 1001} {
		f.note(start.Add(time.Duration(second)*time.Second), func() { replaced = append(replaced, second) })
	}
	if want := []int{0, 30, 1000}; !slices.Equal(replaced, want) {
		t.Errorf("replaced at seconds %v, want %v", replaced, want)
	}
}

package drain

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
)

func TestBackoffDoublesWithFullJitter(t *testing.T) {
	share := 0.999999
	o, err := Options{Jitter: func() float64 { return share }}.fill()
	if err != nil {
		t.Fatal(err)
	}
	for failures, want := range map[int]time.Duration{
		1: 100 * time.Millisecond, 2: 200 * time.Millisecond,
		5: 1600 * time.Millisecond, 6: 3200 * time.Millisecond, 7: 5 * time.Second, 1 << 30: 5 * time.Second,
	} {
		if got := o.sendConfig().Waits.After(failures); got > want || got < want-want/1000 {
			t.Errorf("after %d failures at most %v, want %v", failures, got, want)
		}
	}
	share = 0
	if got := o.sendConfig().Waits.After(9); got != 0 {
		t.Errorf("at least %v, want 0", got)
	}
	var b pace.Backoff
	now := time.Now()
	b.Hold(0, o.sendConfig().Waits, now)
	until, _ := b.Ask(now)
	if got := until.Sub(now); got != 22500*time.Millisecond {
		t.Errorf("a hold is %v at least, want 22.5 s", got)
	}
}

package outboxsource

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
)

func TestThePauseBetweenPolls(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		polled
		want time.Duration
	}{
		"after a row":        {polled{found: 1}, quickPoll},
		"soon after that":    {polled{quiet: 400 * ms}, 20 * ms},
		"idle":               {polled{quiet: time.Minute}, 100 * ms},
		"many rows":          {polled{found: 500}, 100 * ms},
		"a slow server":      {polled{found: 1, cost: 50 * ms}, 300 * ms},
		"slow sinks":         {polled{found: 1, hasUnread: true}, fullPause},
		"no room for a row":  {polled{hasUnread: true, isHopeless: true}, maxPause},
		"a very slow server": {polled{cost: 5 * time.Second}, 5*time.Second + maxPause},
	} {
		if got := c.pause(100 * ms); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
	if got := (polled{found: 1}).pause(ms); got != ms {
		t.Errorf("with a shorter poll: %v", got)
	}
}

func TestAStatementShrinksUntilABadRowIsAloneAndThenGrowsAgain(t *testing.T) {
	const rows, bad = 20_000, 7777
	size := newStatementSize(5000)
	statements, passedOver := 0, 0
	for next := 0; next < rows; statements++ {
		n := min(size.rows, rows-next)
		switch hasBad := next <= bad && bad < next+n; {
		case hasBad && n > 1:
			size.failed(n)
			continue
		case hasBad:
			passedOver++
		default:
			size.succeeded(n, time.Millisecond)
		}
		next += n
	}
	if statements > 60 || passedOver != 1 || size.rows != 5000 {
		t.Errorf("%d statements, %d rows passed over, and a size of %d", statements, passedOver, size.rows)
	}
	size.succeeded(5000, 2*slowStatement)
	if size.rows != 2500 {
		t.Errorf("after a slow statement, the size is %d", size.rows)
	}
}

func TestWhenARelayLetsAStandbyTry(t *testing.T) {
	failing := tracking.Progress{Open: 1, FailingSince: start}
	for name, c := range map[string]struct {
		at       func(second int) []tracking.Progress
		isPaused bool
		want     string
	}{
		"an outage":   {at: func(int) []tracking.Progress { return []tracking.Progress{failing, {}} }, want: "[30 90 210]"},
		"a pause":     {at: func(int) []tracking.Progress { return []tracking.Progress{failing} }, isPaused: true, want: "[]"},
		"a linger":    {at: func(int) []tracking.Progress { return []tracking.Progress{{Open: 1}} }, want: "[]"},
		"parked rows": {at: func(int) []tracking.Progress { return []tracking.Progress{{Held: 1, FailingSince: start}} }, want: "[]"},
		"another sink accepts": {
			at: func(second int) []tracking.Progress {
				return []tracking.Progress{failing, {Accepts: int64(second / 20)}}
			}, want: "[]",
		},
		"one row is accepted": {
			at: func(second int) []tracking.Progress {
				return []tracking.Progress{failing, {Accepts: int64(min(second/100, 1))}}
			},
			want: "[30 90 131 191]",
		},
	} {
		var o offers
		var seconds []int
		for second := range 300 {
			if o.isDue(c.at(second), c.isPaused, 10*time.Second, start.Add(time.Duration(second)*time.Second)) {
				seconds = append(seconds, second)
			}
		}
		if got := fmt.Sprint(seconds); got != c.want {
			t.Errorf("%s: at %s, want %s", name, got, c.want)
		}
	}
}

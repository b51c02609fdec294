package renew

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/sinks"
)

func TestConnectionsAreRenewedAfterRepeatedFailures(t *testing.T) {
	outcomes := map[rune]sinks.Outcome{
		'.': {Verdict: sinks.Delivered},
		'f': {Verdict: sinks.Retry},
		'h': {Verdict: sinks.Hold, Unsent: true},
		'u': {Verdict: sinks.Retry, Unsent: true},
		'b': {Verdict: sinks.Reject, Isolated: true},
	}
	// A space is a pause, and a call runs from ( to ).
	for calls, want := range map[string]int{
		"ff.ff.": 0, "fff.": 1, "hhh.": 1, "uuuu.": 0, "bbbb.": 0, "ffffffff": 1, "ffffff ff": 2, "(ffff": 0, "(ffff)f": 1,
	} {
		synctest.Test(t, func(t *testing.T) {
			var s Streak
			renewed := 0
			for _, c := range calls {
				switch c {
				case ' ':
					time.Sleep(streakPause)
				case '(':
					s.BeginAlone(func() { renewed++ })
				case ')':
					s.End(sinks.Same(1, outcomes['f']))
				default:
					s.BeginAlone(func() { renewed++ })
					s.End(sinks.Same(2, outcomes[c]))
				}
			}
			if renewed != want {
				t.Errorf("%q: renewed %d times, want %d", calls, renewed, want)
			}
		})
	}
}

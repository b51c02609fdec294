package policy

import (
	"strings"
	"testing"
	"time"
)

// play runs a script of requests for the same records, one second apart, and returns the action for
// each. "ok" is a request for other records that is accepted, and a number is the status of a failure.
func play(s State, alone bool, script string) string {
	answers := map[string]Answer{
		"400": {Rejected, 400}, "404": {Denied, 404}, "413": {TooLarge, 413}, "429": {Throttled, 429},
		"500": {Failed, 500}, "down": {Failed, 0},
	}
	var h History
	var got []string
	now := time.Unix(1e9, 0)
	for i, step := range strings.Fields(script) {
		now = now.Add(time.Second)
		o := Outcome{Number: uint64(i + 1), Later: uint64(i + 1), Start: now, End: now}
		if step == "ok" {
			o.Accepted = 1
			s, _ = Decide(s, o)
			continue
		}
		o.Failed, o.Answer, o.History, o.Alone, o.Unsent = 1, answers[step], h, alone, step == "down"
		var a Action
		s, a = Decide(s, o)
		if h = a.History; a.Fate == Park {
			h = History{}
		}
		got = append(got, []string{"retry", "recut", "halve", "park"}[a.Fate]+
			[]string{"", "+backoff", "+throttle", "+hold"}[a.Pace]+[]string{"", "", "+probe"}[a.Probe])
	}
	return strings.Join(got, " ")
}

func TestTable(t *testing.T) {
	fresh, broke := State{Credit: Credit}, State{}
	inOrder, never := State{Credit: Credit, Order: Mostly}, State{Credit: Credit, Order: Always}
	const one, several = true, false
	for _, tc := range []struct {
		name         string
		state        State
		alone        bool
		script, want string
	}{
		{"unreachable", fresh, one, "down down down down", strings.Repeat("retry+backoff ", 4)},
		{"outage", fresh, one, "500 500 500", "retry+backoff retry+backoff retry+backoff+probe"},
		{"fails while others pass", fresh, one, "500 ok 500 500", "retry+backoff retry park"},
		{"a batch does", fresh, several, "500 ok 500 500", "retry+backoff retry halve"},
		{"the same answer again", fresh, one, "500 ok 500 500 500 500", "retry+backoff retry park park park"},
		{"rejected", fresh, one, "400 400 400", "retry park park"},
		{"a rejected batch", fresh, several, "400 400 400 400", "retry halve halve halve"},
		{"rejected without credit", broke, one, "400 ok 400 400", "retry+backoff+probe retry park"},
		{"too large", broke, several, "413", "halve"},
		{"denied", fresh, one, "404 404", "retry+hold+probe retry+hold+probe"},
		{"one path is denied", fresh, one, "404 ok 404 404", "retry+hold+probe retry park"},
		{"throttled", fresh, one, "429 429 429", strings.Repeat("retry+throttle ", 3)},
		{"flaky", State{Credit: Credit, Noise: 0.6}, one, "500 ok 500 500 500 500 500 500", "retry retry retry retry retry retry park"},
		{
			"in order", inOrder, one, strings.Repeat("500 ", 11) + "ok 500 500",
			strings.Repeat("retry+backoff ", 10) + "retry+backoff+probe retry park",
		},
		{"never overtaken", never, one, "400 ok 400 400", strings.Repeat("retry+backoff+probe ", 3)},
	} {
		if got, want := play(tc.state, tc.alone, tc.script), strings.TrimSpace(tc.want); got != want {
			t.Errorf("%s: %s\n got %s\nwant %s", tc.name, tc.script, got, want)
		}
	}
}

func TestCreditBoundsWhatIsParked(t *testing.T) {
	if n := strings.Count(play(State{Credit: Credit}, true, strings.Repeat("400 ", 1000)), "park"); n != Credit-1 {
		t.Errorf("%d records were parked, want %d", n, Credit-1)
	}
}

func TestWhenAParkedRecordIsFinal(t *testing.T) {
	began := time.Unix(1e9, 0)
	finalAfter := func(class Class, doubted time.Time) time.Duration {
		p := Parked{Failed: began}
		for now := began; ; now = now.Add(time.Second) { // a request is accepted every second
			o := Outcome{Start: now, End: now, Answer: Answer{Class: class}}
			var final bool
			if p, final = Judge(p, o, Action{Paid: true}, Witness{now, now}, doubted); final {
				return now.Sub(began)
			}
		}
	}
	if got := finalAfter(Rejected, time.Time{}); got != 0 {
		t.Errorf("a rejection is final after %v, want at once", got)
	}
	if got := finalAfter(Rejected, began); got < Memory || got > 2*Memory {
		t.Errorf("a doubtful rejection is final after %v, want about %v", got, Memory)
	}
	if got := finalAfter(Failed, time.Time{}); got < 24*time.Hour || got > 25*time.Hour {
		t.Errorf("a failure is final after %v, want a day", got)
	}
	late := Outcome{Start: began.Add(time.Minute), End: began.Add(time.Minute), Answer: Answer{Class: Rejected}}
	if _, final := Judge(Parked{Failed: began}, late, Action{Paid: true}, Witness{began, began}, time.Time{}); final {
		t.Error("a rejection is final although nothing was accepted for a minute")
	}
}

package policy

import "time"

// A parked record gets a strike when it fails right after another record was accepted. A rejection
// is final at the first strike. Any other failure is final after lastStrike, which takes a day.
const (
	lastStrike = 14
	// longestPause is the most time between two strikes, given traffic.
	longestPause = 200 * time.Minute
	// rightAfter is how recent the accepted request must be. It is also the first pause.
	rightAfter = time.Second
	// retryInterval is the most time between two attempts at a parked record.
	retryInterval = time.Hour
)

// Parked is what is stored about a parked record.
type Parked struct {
	Failed  time.Time // when it was parked, or got its last strike
	Strikes int
}

// Witness is the latest accepted request of a shard.
type Witness struct {
	Start, End time.Time
}

// StrikeAt returns the earliest time of the record's next strike.
func (p Parked) StrikeAt() time.Time {
	if p.Strikes == 0 {
		return p.Failed
	}
	return p.Failed.Add(min(rightAfter<<(2*(p.Strikes-1)), longestPause))
}

// RetryAt returns the first time after last at which the record is retried even without traffic.
// The pauses grow fourfold, up to retryInterval.
func (p Parked) RetryAt(last time.Time) time.Time {
	age := last.Sub(p.Failed)
	for pause := max(p.StrikeAt().Sub(p.Failed), rightAfter); pause < retryInterval; pause *= 4 {
		if age < pause {
			return p.Failed.Add(pause)
		}
	}
	return p.Failed.Add((max(age, 0)/retryInterval + 1) * retryInterval)
}

// Testable reports whether a failure at now would be a strike.
func (p Parked) Testable(w Witness, now time.Time) bool {
	return !w.Start.Before(p.Failed) && now.Sub(w.End) <= rightAfter && !now.Before(p.StrikeAt())
}

// Judge returns what to store about a parked record that a request parked again, and whether it is
// final. w is the witness when the request started, and doubted the last time of an Action.Doubt.
func Judge(p Parked, o Outcome, a Action, w Witness, doubted time.Time) (next Parked, final bool) {
	switch {
	case !a.Paid || !p.Testable(w, o.Start):
		return p, false
	case p.Strikes == lastStrike, objects(o) && o.End.Sub(doubted) >= Memory:
		return Parked{Failed: o.End}, true
	}
	return Parked{Failed: o.End, Strikes: p.Strikes + 1}, false
}

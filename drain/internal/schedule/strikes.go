package schedule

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
	// doubtTime is how long before and after a wrong rejection no other one is believed.
	doubtTime = time.Minute
)

// Parked is what is stored about a parked record.
type Parked struct {
	Failed  time.Time // when it was parked, or got its last strike
	Strikes int
}

// Success is an accepted request.
type Success struct {
	Start, End time.Time
}

// strikeAt returns the earliest time of the record's next strike.
func (p Parked) strikeAt() time.Time {
	if p.Strikes == 0 {
		return p.Failed
	}
	return p.Failed.Add(min(rightAfter<<(2*(p.Strikes-1)), longestPause))
}

// retryAt returns when to retry a record that failed at now, even without traffic. The pauses grow
// fourfold, up to retryInterval.
func (p Parked) retryAt(now time.Time) time.Time {
	pause := max(3*now.Sub(p.Failed), p.strikeAt().Sub(now), rightAfter)
	return now.Add(min(pause, retryInterval))
}

// testable reports whether the failure of a request that starts now would be a strike.
func (p Parked) testable(w Success, now time.Time) bool {
	acceptedSince := !w.Start.Before(p.Failed)
	recent := now.Sub(w.End) <= rightAfter
	return acceptedSince && recent && !now.Before(p.strikeAt())
}

// Doubt protects good records from an endpoint that rejects at random, such as one wrong server among
// several. It is not safe for concurrent use.
type Doubt[K any] struct {
	raised time.Time
	final  []finalRecord[K] // oldest first
}

type finalRecord[K any] struct {
	key K
	at  time.Time
}

// Raise notes that the endpoint accepted what it had rejected.
func (d *Doubt[K]) Raise(now time.Time) { d.raised = now }

// Active reports whether a rejection at that time is not to be believed.
func (d *Doubt[K]) Active(at time.Time) bool { return at.Before(d.raised.Add(doubtTime)) }

// Final notes a record that has been stored as final, for a failure at that time.
func (d *Doubt[K]) Final(key K, at time.Time) { d.final = append(d.final, finalRecord[K]{key, at}) }

// ToRequeue returns the records that became final close to a doubt. They need another try.
func (d *Doubt[K]) ToRequeue(now time.Time) (keys []K) {
	for len(d.final) > 0 {
		oldest := d.final[0]
		if d.raised.Sub(oldest.at).Abs() < doubtTime {
			keys = append(keys, oldest.key)
		} else if now.Sub(oldest.at) < doubtTime {
			break
		}
		d.final = d.final[1:]
	}
	return keys
}

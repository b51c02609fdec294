package pace

import "time"

// input measures the rate of records while delivery keeps up with them. A backlog does not raise it.
type input struct {
	heldAfter   uint64    // the last call that may have had to wait
	behindSince time.Time // since when every call has had to, or zero
	lastAnswer  time.Time

	// The moving averages for a call that has not waited:
	gap     float64 // seconds since the previous answer
	records float64
	samples float64
}

const (
	inputSamples = 96
	// backlogAfter is for how long calls must have waited, to be a backlog and not a burst.
	backlogAfter = 10 * time.Second
)

// held notes that a call has to wait. started is Pace.Started.
func (in *input) held(started uint64, now time.Time) {
	in.heldAfter = started
	if in.behindSince.IsZero() {
		in.behindSince = now
	}
}

func (in *input) answered(t *Permit, now time.Time) {
	if t.Number > in.heldAfter && !in.lastAnswer.IsZero() {
		in.behindSince = time.Time{}
		in.samples = min(in.samples+1, inputSamples)
		in.gap += (now.Sub(in.lastAnswer).Seconds() - in.gap) / in.samples
		in.records += (float64(t.size.Records) - in.records) / in.samples
	}
	in.lastAnswer = now
}

func (in *input) hasBacklog(now time.Time) bool {
	return !in.behindSince.IsZero() && now.Sub(in.behindSince) >= backlogAfter
}

// needs returns the concurrency that just keeps up, with requests like those of r. It is 0 if the input is unknown.
func (in *input) needs(r *round) float64 {
	if in.samples < leastAnswers || in.gap <= 0 {
		return 0
	}
	perRequest, _ := r.requestSize()
	requestsPerSecond := in.records / in.gap / perRequest
	return requestsPerSecond * r.busyCost()
}

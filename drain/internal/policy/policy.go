// Package policy decides what a drain does after each request. It has no I/O and no clock.
//
// A failure does not show whether the records or the endpoint are at fault. The policy does not
// wait until it is sure. It acts on credit, which accepted requests earn and failures spend, and it
// only does what is cheap to undo: it halves a request, or parks a record to be retried later.
// Decide follows the table in docs/delivery.md, "Who is at fault", row by row.
package policy

import "time"

const (
	// Credit is how many failures an accepted request pays for. It bounds the records that an outage
	// parks.
	Credit = 32
	// Patience is how long a shard in order waits before a record may be overtaken, and any shard
	// before it probes an endpoint that throttles.
	Patience = 10 * time.Second
	// Memory is how long a lesson holds: which answer bad records get, that a larger request fails,
	// and that a rejection was wrong.
	Memory = time.Minute
	// tries is how often a request fails before the policy acts, if the endpoint has no noise.
	tries = 2
	// samples is how many accepted requests State.Noise averages, and the most that one counts.
	samples = 8
)

// Order says which records may overtake others.
type Order uint8

const (
	// Any allows several requests at a time.
	Any Order = iota
	// Mostly allows a record to be overtaken if it is rejected or keeps failing.
	Mostly
	// Always lets no record overtake another.
	Always
)

// Class is what happened to the records of a request that were not accepted.
type Class uint8

const (
	// None means that all were accepted.
	None Class = iota
	// Failed is an error or a timeout, which may be temporary.
	Failed
	// Throttled means that the endpoint asks for less.
	Throttled
	// Denied means that the credentials or the address are wrong.
	Denied
	// TooLarge means that the request exceeds a limit.
	TooLarge
	// Rejected means that the endpoint objects to the content.
	Rejected
)

// Answer is how a request failed. Records that are bad for one reason get the same answer.
type Answer struct {
	Class  Class
	Status int
}

// Source says which request an Outcome is about.
type Source uint8

const (
	// Front is a request for the oldest records that are not finished.
	Front Source = iota
	// Probe is a request for later records, sent because the front fails.
	Probe
	// Elsewhere is an accepted request of a shard, as the dead letters see it.
	Elsewhere
	// Mistake is a parked record that was accepted, as a shard sees it.
	Mistake
)

// Outcome is the result of a request.
type Outcome struct {
	Source     Source
	Number     uint64 // requests are numbered from 1 as they start
	Start, End time.Time
	Size       Size
	History    History // of the records, before this request

	Accepted int // records
	Failed   int // records that got Answer
	Answer   Answer
	// Later is the lowest number of a request that can reach the endpoint after the failed records did.
	// If that one is accepted, the failure was no outage.
	Later  uint64
	Alone  bool // each failed record had a request to itself
	Unsent bool // nothing reached the endpoint
	Waits  bool // the endpoint named a time to retry

	// Between is the number of earlier records that this request shows to be bad, if it is accepted:
	// those that failed before it started, and those between them.
	Between int
	// Fits is set if this request and its other half were both accepted at the first try. It is the
	// size of the larger.
	Fits Size
	// Noise is, for Elsewhere, the State.Noise of that shard.
	Noise float64
}

// History is what has happened to the records of a request. Its zero value is for new records.
type History struct {
	First   uint64    // Outcome.Later of the first request that reached the endpoint and failed
	Since   time.Time // when it started
	Fails   int       // failures of exactly this request
	Tries   int       // how many of them were paid for with credit
	Last    Class
	Suspect bool // half of a request that kept failing, or a parked record
}

// State is what a shard has learned about its endpoint. The dead letters have a State too.
type State struct {
	Order    Order
	OneByOne bool // each record is a request
	Letters  bool // the records are dead letters, so to park one again costs nothing

	Credit   int
	Accepted uint64    // highest number of an accepted request
	Streak   int       // failures since the last accepted request
	Since    time.Time // when the first of them started
	// Noise is how often a request that is accepted in the end fails first, on average.
	Noise float64
	// Until Fickle, a rejection may be noise too, because the endpoint accepted what it had rejected.
	Fickle time.Time

	Bad      Answer    // what the last parked record got
	BadUntil time.Time // when Bad is forgotten
	Run      int       // records parked since the front was accepted
	sizing
}

// Noisy reports whether so many requests fail at random that a failure says little.
func (s State) Noisy() bool { return samples*s.Noise >= tries }

// Fate is what to do with the records that failed.
type Fate uint8

const (
	// Retry sends the same request again.
	Retry Fate = iota
	// Recut sends the records again in requests of State.Size.
	Recut
	// Halve sends two halves.
	Halve
	// Park sets Action.Parked of them aside, and retries the others.
	Park
)

// Pace is how long the shard waits before its next request from the front.
type Pace uint8

const (
	// Now is no wait.
	Now Pace = iota
	// Backoff grows with each failure.
	Backoff
	// Throttle is Backoff, and also lowers the request rate.
	Throttle
	// Hold is the hold interval.
	Hold
)

// Scouting says whether to follow a failure with a probe.
type Scouting uint8

const (
	// NoProbe sends none.
	NoProbe Scouting = iota
	// FollowUp sends one only near a probe that was accepted.
	FollowUp
	// Explore sends one anywhere.
	Explore
)

// Action is the answer to an Outcome.
type Action struct {
	Fate    Fate
	Parked  int
	History History // of the failed records from here on
	Pace    Pace
	Probe   Scouting
	// Paid is set if credit paid for the failure, so the endpoint is taken to work.
	Paid bool
	// Doubt is set if the endpoint accepted what it had rejected or what was parked.
	Doubt bool
}

// Decide returns the state after an outcome, and what to do.
func Decide(s State, o Outcome) (State, Action) {
	var a Action
	switch {
	case o.Source == Mistake:
		s.Noise += (samples - s.Noise) / samples
		s.BadUntil = time.Time{}
	case o.Accepted > 0:
		s, a = accepted(s, o)
	}
	if o.Failed > 0 && o.Source == Front {
		s, a = failed(s, o, a)
	}
	return s, a
}

func accepted(s State, o Outcome) (State, Action) {
	s.Accepted, s.Streak = max(s.Accepted, o.Number), 0
	h := o.History
	switch o.Source {
	case Elsewhere:
		s.Credit, s.Noise = Credit, o.Noise
	case Probe: // the endpoint works, so the records that failed before this one are bad
		s.Credit = max(s.Credit, Credit+o.Between)
	default:
		step := (float64(min(h.Fails, samples)) - s.Noise) / samples
		if h.Tries > 0 && step > 0 { // it failed while the endpoint worked, which no outage explains
			step *= samples / 2
		}
		s.Credit, s.Run, s.Noise = Credit, 0, s.Noise+step
		if !s.Noisy() {
			s.Credit += o.Between
		}
		s.sizing = s.sizing.accepted(o)
	}
	if h.Last == Rejected {
		s.Fickle = o.End.Add(Memory)
	}
	return s, Action{Doubt: h.Last == Rejected || s.Letters && h.Suspect}
}

func failed(s State, o Outcome, a Action) (State, Action) {
	h, class := o.History, o.Answer.Class
	if s.Streak++; s.Streak == 1 {
		s.Since = o.Start
	}
	if o.Unsent {
		a.History, a.Pace = h, pace(s, o)
		return s, a
	}
	if h.First == 0 {
		h.First, h.Since = o.Later, o.Start
	}
	h.Fails, h.Last = h.Fails+1, class

	switch {
	case !o.Alone && s.sizing.exceeds(o.Size):
		a.Fate, s.sizing = Recut, s.sizing.refused(o.End)
	case !o.Alone && class == TooLarge:
		a.Fate = Halve
	case s.Credit == 0 || !blames(s, o, h):
		a.Pace, a.Probe = pace(s, o), explore(s, o)
		if s.Letters && (h.Suspect && class != Throttled || h.Fails > tries) { // waiting for these would delay the rest
			a.Fate, a.Parked = moveOn(o, o.Failed)
		}
	default:
		if h.Tries++; h.Tries >= needed(s, o, h) {
			a.Fate, a.Parked = moveOn(o, s.Credit)
		}
		if s.Order == Any {
			a.Probe = FollowUp
		}
		if class == Throttled && a.Fate == Retry { // it may be the rate after all
			a.Pace, a.Probe = Backoff, max(a.Probe, explore(s, o))
			if h.Fails == 1 {
				a.Pace = Throttle
			}
		}
		a.Paid, s.Credit = true, s.Credit-max(a.Parked, 1)
	}

	switch a.Fate {
	case Park:
		s.Run, s.Noise = s.Run+a.Parked, s.Noise-s.Noise/samples
		s.Bad, s.BadUntil = o.Answer, o.End.Add(Memory)
		if s.Run > 1 || s.Letters { // halving would cost two requests for each record of a run
			s.sizing.window = 1
		}
	case Halve, Recut:
		h.Fails, h.Tries, h.Last, h.Suspect = 0, 0, None, h.Suspect || a.Fate == Halve
	}
	a.History = h
	return s, a
}

// moveOn returns the fate of records that have had their tries, and how many to park.
func moveOn(o Outcome, most int) (Fate, int) {
	if o.Alone {
		return Park, min(o.Failed, most)
	}
	return Halve, 0
}

// known reports whether a record was parked lately for the answer in o.
func known(s State, o Outcome) bool { return o.Answer == s.Bad && o.End.Before(s.BadUntil) }

// objects reports whether the endpoint says that the records are at fault.
func objects(o Outcome) bool { return o.Answer.Class == Rejected || o.Answer.Class == TooLarge }

// blames reports whether a failure points at the records and not at the endpoint.
func blames(s State, o Outcome, h History) bool {
	witnessed := s.Accepted >= h.First || s.Letters // the endpoint accepted a request since they first failed
	switch {
	case s.Order == Always && o.Alone:
		return false
	case objects(o) || known(s, o):
		return true
	case s.Order != Any && o.Answer.Class != Denied && o.Alone:
		return witnessed && o.End.Sub(h.Since) >= Patience
	}
	return witnessed
}

// needed returns how many paid failures a request gets. Noise adds so many that a good request is
// unlikely to use them up.
func needed(s State, o Outcome, h History) int {
	n := tries
	chance := (o.Answer.Class == Failed || o.Answer.Class == Throttled) && o.End.Sub(o.Start) < Patience // and cheap to repeat
	if known(s, o) || h.Suspect && (s.Letters || !o.Alone && !chance) {
		n = 1
	}
	if s.Letters && o.Answer.Class == Throttled {
		// The burst of a round may have caused that, and the next round can be an hour away.
		n = tries + 1
	}
	// Noise of another kind is no reason to doubt a rejection, and under a rate limit each further try adds to
	// that noise. A dead letter still gets them all, since its rejection may be final.
	if o.Answer.Class == Rejected && !s.Letters && !o.End.Before(s.Fickle) {
		return n
	}
	return n + int(samples*s.Noise)
}

// pace returns the wait after a failure that credit did not pay for.
func pace(s State, o Outcome) Pace {
	switch {
	case o.Answer.Class == Throttled:
		return Throttle
	case o.Answer.Class == Denied, objects(o) && s.Streak > 2*Credit:
		return Hold
	case o.Answer.Class == Failed && (o.Accepted > 0 || s.Streak <= int(samples*s.Noise)): // no worse than usual
		return Now
	}
	return Backoff
}

// explore says whether a failure that credit did not pay for is followed by a probe.
func explore(s State, o Outcome) Scouting {
	failing := o.End.Sub(s.Since)
	var due bool
	switch {
	case o.Waits: // a probe has to take a turn of the front
		due = s.Streak%4 == 0 && (s.Order == Any || failing >= Memory)
	case objects(o) || o.Answer.Class == Denied || known(s, o) || failing >= Patience:
		due = true
	default:
		due = s.Order == Any && o.Answer.Class == Failed && s.Streak > tries+int(samples*s.Noise)
	}
	if due {
		return Explore
	}
	return NoProbe
}

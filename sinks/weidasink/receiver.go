package weidasink

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/steer"
)

// state is what the sink knows of a receiver from its answers:
//
//	the last request                            state       rests for            then gets
//	was accepted                                reachable   -                    batches, in turn with the others
//	was refused for now, or used the last room  full        1 s, doubling to 8   one inquiry or limited batch
//	got no answer within the timeout            slow        30 s, doubling       one batch
//	showed a wrong configuration                refused     1 s, doubling to 8   a health check
//	failed in another way                       failing     1 s, doubling to 8   a health check
//
// A receiver that rests gets requests only while all others rest too, or have no link. The drain's backoff then sets
// their pace. Package weida keeps the state of the links: it redials a lost one, and probes a silent one. The
// status shows a receiver without a link as connecting, down or refused, and one that speed.go skips as lagging.
type state uint8

const (
	reachable state = iota
	full
	slow
	failing
	refused
	connecting
	down
	lagging
)

func (s state) String() string {
	return [...]string{"reachable", "full", "slow", "failing", "refused", "connecting", "down", "lagging"}[s]
}

const (
	firstRest = time.Second
	// A batch that is sent to a slow receiver may wait for the whole timeout, so that is tried rarely.
	firstSlowRest = 30 * time.Second
	restDoublings = 3

	// A new link may lead to another server of the same address, so a link is replaced after replaceAfter failures in a
	// row. Each replacement costs a handshake, so the time for which a link must have failed doubles with each.
	replaceAfter     = 3
	firstReplaceWait = time.Second
	replaceDoublings = 4
)

// receiver is the sink's knowledge of one address.
type receiver struct {
	// These fields never change.
	url        string
	addr       weida.Address
	isFallback bool      // it is a web:// address, and the sink has others
	direct     *receiver // for a fallback, the address with the same key, host and path, or nil

	state  state
	until  time.Time // the end of its rest
	limit  limit
	speed  speed
	dial   dialBackoff
	report backlogReport

	lacksRoom    bool      // it is full by its own statement, and not merely busy
	refusedBytes int       // the size of the first record of the last batch that it refused
	avoidedUntil time.Time // as a home
	healthySince time.Time // zero unless it is reachable, and has answered on its link
	answers      int
	answeredAt   time.Time
	isChecking   bool

	lastError        string
	lastErrorAt      time.Time
	isLoggedAsFailed bool
	warnedAt         time.Time

	link         steer.Link // its latest
	isLinked     bool       // that link is up
	hasAnswered  bool       // on that link
	isLeaving    bool
	failures     int // in a row, on that link
	failingSince time.Time
	replacements int // since it was last reachable without a limit

	share         int // the batches that it allows in flight, or 0 for any number
	needsOrder    bool
	isHub         bool // its last confirm said that it answers delivery questions, unlike a broker
	hasConfirmed  bool
	inFlight      int // requests
	bytesInFlight int
}

// observe finds the receiver's link among those that are up. A new one is tried at once, but within the limit: it may
// well lead to the same server.
func (r *receiver) observe(up []steer.Link, now time.Time) {
	at := slices.IndexFunc(up, func(l steer.Link) bool { return l.URL == r.url })
	if at < 0 && r.isLinked && !r.isLeaving {
		r.noteError("the connection was lost, or the receiver has stopped responding", now)
	}
	r.isLinked = at >= 0
	if r.isLinked && up[at] != r.link {
		r.adopt(up[at])
	}
	switch isHealthy := r.takesRecords() && r.hasAnswered; {
	case !isHealthy:
		r.healthySince = time.Time{}
	case r.healthySince.IsZero():
		r.healthySince = now
	}
}

func (r *receiver) adopt(link steer.Link) {
	r.link = link
	r.report.figure = 0 // the hub may have restarted, or have forgotten this edge
	r.dial = dialBackoff{}
	r.hasAnswered = false
	r.isLeaving = false
	r.failures = 0
	r.until = time.Time{}
}

func (r *receiver) rests(now time.Time) bool { return now.Before(r.until) }

// isRedundant reports whether r is the fallback of a hub that has a direct link, and so has no more room to offer.
func (r *receiver) isRedundant() bool { return r.direct != nil && r.direct.isLinked }

func (r *receiver) isUsable() bool { return r.isLinked && !r.isLeaving && !r.isRedundant() }

func (r *receiver) takesRecords() bool { return r.isUsable() && r.state == reachable }

func (r *receiver) awaitsCheck() bool { return r.state == failing || r.state == refused }

// isReady reports whether the receiver is worth a batch or an inquiry.
func (r *receiver) isReady(now time.Time) bool {
	return r.isUsable() && !r.rests(now) && !r.awaitsCheck()
}

// hasFailedFor reports whether several requests in a row have failed, the first at least d ago.
func (r *receiver) hasFailedFor(d time.Duration, now time.Time) bool {
	return r.failures > 1 && now.Sub(r.failingSince) >= d
}

func (r *receiver) hasBeenHealthyFor(d time.Duration, now time.Time) bool {
	return !r.healthySince.IsZero() && now.Sub(r.healthySince) >= d
}

func (r *receiver) noteError(reason string, now time.Time) {
	r.lastError = reason
	r.lastErrorAt = now
}

// isBusy reports whether a batch has to wait for the answer to an earlier request.
func (r *receiver) isBusy() bool {
	if r.state != reachable {
		return r.inFlight > 0
	}
	return r.share > 0 && r.inFlight >= r.share
}

// wantsNewLink reports whether the link has failed for long enough to be replaced, and can be without harm.
func (r *receiver) wantsNewLink(now time.Time) bool {
	wait := firstReplaceWait << min(r.replacements, replaceDoublings)
	return r.failures >= replaceAfter && now.Sub(r.failingSince) >= wait && r.inFlight == 0
}

func (r *receiver) succeeded() {
	r.state = reachable
	r.until = time.Time{}
	r.failures = 0
	if !r.limit.isOn {
		r.replacements = 0
	}
}

// rest moves the receiver to a state other than reachable.
func (r *receiver) rest(s state, now time.Time) {
	first := firstRest
	if s == slow {
		first = firstSlowRest
	}
	r.state = s
	r.healthySince = time.Time{}
	r.until = now.Add(first << min(r.failures, restDoublings))
}

// failed is like rest, for a request of which nothing was stored.
func (r *receiver) failed(s state, now time.Time) {
	r.rest(s, now)
	if r.failures == 0 {
		r.failingSince = now
	}
	r.failures++
}

// answer is what the outcome of a request says about its receiver.
type answer struct {
	// state is reachable for any confirm, and full for the refusal of a whole batch.
	state   state
	refused uplink.Refusals // by a confirm
	room    *uplink.Room    // nil if it is not stated
	share   *string         // the BatchExtension of a confirm
	reason  string          // why records were not stored, or ""

	isDelivered bool // the confirm answers a delivery question with yes
}

// hasStoredAny reports whether the answer to t confirms a record.
func (a *answer) hasStoredAny(t *turn) bool {
	left := len(t.records)
	for _, refusal := range a.refused {
		left -= refusal.Count
	}
	return a.state == reachable && (len(a.refused) == 0 || left > 0)
}

// heard applies what the answers to batches and to checks have in common.
func (r *receiver) heard(a answer, now time.Time) {
	r.answers++
	r.answeredAt = now
	r.hasAnswered = true
	if a.reason != "" {
		r.noteError(a.reason, now)
	}
	if a.share != nil {
		r.share = uplink.ParseShare(*a.share)
		r.needsOrder = uplink.NeedsOrder(*a.share)
		r.isHub = uplink.IsOfHub(*a.share)
		r.hasConfirmed = true
	}
}

// apply applies the answer to a request for t.
func (r *receiver) apply(t *turn, a answer, now time.Time) {
	r.heard(a, now)
	if a.state != reachable && a.state != full {
		r.failed(a.state, now)
		return
	}
	sent := r.limit.cost(t.records)
	postponed := 0
	for _, refusal := range a.refused {
		if !refusal.Final {
			postponed += r.limit.cost(t.records[refusal.First : refusal.First+refusal.Count])
		}
	}
	if a.state == full {
		postponed = sent
	}
	accepted := sent - postponed
	lacksRoom := a.room != nil && a.room.Bytes < postponed+a.room.PerRecord
	// A receiver that takes most of a batch may refuse the rest for what it is. An older one does not say.
	mayBeFull := lacksRoom || a.room == nil && r.limit.isOn
	isAboutRecords := accepted >= postponed && !mayBeFull
	if a.state != full && (postponed == 0 || isAboutRecords) {
		r.limit.accepted(accepted, now)
		r.succeeded()
		if t.takesLastRoom {
			r.rest(full, now)
		}
		return
	}
	r.lacksRoom = lacksRoom
	if len(t.records) > 0 {
		r.refusedBytes = len(t.records[0].Payload)
	}
	wasTooLarge := lacksRoom && !t.isWithinRoom
	isExplained := a.room != nil && (t.isInquiry || wasTooLarge)
	r.limit.refused(accepted, a.room, isExplained, now)
	if lacksRoom && t.isWithinRoom {
		r.limit.outraced(now)
	}
	if accepted > 0 {
		r.failures = 0
		r.rest(full, now)
	} else {
		r.failed(full, now)
	}
}

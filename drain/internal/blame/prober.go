package blame

import (
	"math/bits"
	"time"

	"github.com/weir-agent/weir/internal/delivery/order"
)

// Prober tells an outage from a run of bad records. After a failure that is blamed on the endpoint, it has
// a copy of one other record sent. If that is accepted, the endpoint works. If not, the copy is dropped, so
// a probe decides no record's fate.
//
// It tries the nearest records first, which are the least out of order. Then it tries the newest, which is
// the most likely to be good, and records that are spread evenly over the backlog.
type Prober struct {
	reach        reach
	near         int  // probes of the nearest records since a request was accepted
	lastNewest   bool // the last probe was the newest record
	replacements int  // how often a throttled probe may still be replaced
	waits        bool // the next probe is such a replacement
	spread       uint32
	notBefore    time.Time // of the next probe, under order.Long
}

// reach is how far the next probe may go.
type reach uint8

const (
	noProbe    reach = iota
	firstOnly        // the first record alone, which overtakes none
	newestOnly       // the newest record
	oneProbe         // any record
	opening          // any record, and the next ones follow at once, up to the newest
)

// Newest is the target that stands for the newest record.
const Newest = -1

// nearProbes is how many of the nearest records are tried, if order is kept. Otherwise it is one.
const nearProbes = 16

// plainRetries is how often a request is simply repeated. An accepted probe changes the key of its batch,
// which an endpoint may need to recognize the repeat.
const plainRetries = 3

// probeReplacements is how often a probe that a quota has refused is replaced by another.
const probeReplacements = 8

// Due reports whether a probe should be sent before anything else.
func (p *Prober) Due() bool { return p.reach != noProbe }

// Consider decides whether a probe follows a failure on which c has given the verdict v.
func (p *Prober) Consider(c *Classifier, f Failure, v Verdict) {
	if v.Fate != Retry {
		p.StartNearest()
	}
	if v.Cause != Endpoint || f.Unsent {
		return
	}
	// After a Retry-After, a probe takes the turn of the oldest records. Most turns are theirs.
	// And a rate limiter may count each probe against its quota.
	probedQuota := f.Class == Throttled && p.near > 0 && !c.known(f)
	if (f.Waits || probedQuota) && c.streak%4 != 0 {
		return
	}
	// With a probe after each retry, a balancer that takes turns could give all probes to its sick server.
	if c.streak%8 == 7 {
		return
	}
	failing := f.End.Sub(v.History.Since)
	definite := f.Class.Objects() || f.Class == Denied || c.known(f)
	repeated := !c.rule.Sequential() && c.streak > plainRetries+c.byChance(f.Class)
	if !definite && !repeated && failing < order.Transient {
		return
	}
	p.replacements = 0
	if f.Class != Throttled && c.rule.Patience != order.Long {
		p.replacements = probeReplacements
	}
	patience := f.Class.Patience(c.rule)
	longEnough := v.History.unexcused(f.End) >= patience || c.known(f) && patience != order.Forever
	mayOvertake := longEnough && !f.End.Before(p.notBefore)
	switch {
	case !mayOvertake && (f.Alone || !c.rule.Sequential()):
	case !mayOvertake:
		p.reach = firstOnly
	case c.rule.Patience == order.Long && patience > 0:
		// If an outage ends just before a probe, the records before it are too late. So probes are rare.
		p.reach = oneProbe
		p.notBefore = f.End.Add(patience)
	case f.Waits:
		p.reach = oneProbe
	default:
		p.reach = opening
	}
}

// StartNearest notes that other records are now the nearest, and are to be tried first.
func (p *Prober) StartNearest() { p.near = 0 }

// TryOne asks for one probe of any record, unless a probe is due.
func (p *Prober) TryOne() {
	if !p.Due() {
		p.reach = oneProbe
	}
}

// TryNewest asks for one probe, of the newest record.
func (p *Prober) TryNewest() { p.reach = newestOnly }

// Target returns which of that many records to send, counted from 0, or Newest. grown says that a record
// was added since the last Newest.
func (p *Prober) Target(rule order.Rule, records int, grown bool) int {
	nearest := min(nearProbes, records)
	if !rule.Sequential() {
		nearest = 1
	}
	switch p.reach {
	case firstOnly:
		return 0
	case newestOnly:
		return Newest
	}
	if p.near < nearest {
		p.near++
		return p.near - 1
	}
	p.reach = oneProbe
	p.lastNewest = grown && !p.lastNewest
	if p.lastNewest {
		return Newest
	}
	// Reversed bits count 1/2, 1/4, 3/4, 1/8 and so on: any number of probes is evenly spaced.
	p.spread++
	return int(uint64(bits.Reverse32(p.spread)) * uint64(records) >> 32)
}

// Failed notes a probe that failed after took, which includes a wait that the endpoint asks for.
func (p *Prober) Failed(took time.Duration) {
	p.waits = false
	slow := took >= time.Second
	if slow && p.reach == opening && p.near > 1 {
		p.near = nearProbes // the others would take too long
	}
	if slow || p.reach != opening {
		p.Cancel()
	}
}

// Cancel calls the next probe off.
func (p *Prober) Cancel() {
	p.reach = noProbe
	p.waits = false
}

// Throttled notes a probe that was throttled, and reports whether another replaces it. If not, call Failed.
// A request that fails for a bad record uses up a quota's turn. Unless a probe gets the next turn, no probe
// is ever accepted, and the record is never found.
func (p *Prober) Throttled() (replaced bool) {
	p.waits = p.replacements > 0 && p.Due()
	if p.waits {
		p.replacements--
	}
	return p.waits
}

// Waits reports whether the next probe waits for its turn, as a retry does.
func (p *Prober) Waits() bool { return p.waits }

// Accepted notes that a request was accepted, a probe or not.
func (p *Prober) Accepted() { *p = Prober{spread: p.spread} }

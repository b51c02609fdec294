package weidasink

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/steer"
)

// receivers is the table of the sink's receivers. It decides which of them gets the next request, how large that is,
// and when a link is replaced. It does no I/O, and is safe for concurrent use.
type receivers struct {
	// These fields never change.
	listed         []*receiver // in the order of the configuration
	byURL          map[string]*receiver
	links          func() []steer.Link // returns those that are up, without blocking
	spreadsOrdered bool                // Options.SpreadOrdered

	mu      sync.Mutex // also guards each receiver
	latest  *receiver  // got the last request, or is nil; the rotation continues after it
	home    home
	changed event.Event

	questioned *receiver // gets no requests, because it is asked about those that it has got; or nil
	hop        string    // the edge's entry in the Via of its records, or ""
}

// newReceivers returns the table for urls, which must be valid and distinct.
func newReceivers(urls []string, edgeKey string, links func() []steer.Link) *receivers {
	all := &receivers{byURL: map[string]*receiver{}, links: links}
	for _, url := range urls {
		addr, _ := weida.ParseAddress(url)
		all.byURL[url] = &receiver{url: url, addr: addr}
		all.listed = append(all.listed, all.byURL[url])
	}
	for _, r := range all.listed {
		for _, other := range all.listed {
			if r.addr.Carrier != weida.OverWeb || other.addr.Carrier == weida.OverWeb {
				continue
			}
			r.isFallback = true
			if r.addr.Pin == other.addr.Pin && r.addr.Host == other.addr.Host && r.addr.Path == other.addr.Path {
				r.direct = other
			}
		}
	}
	all.home = newHome(edgeKey, all.listed)
	return all
}

func (all *receivers) addressOf(url string) weida.Address { return all.byURL[url].addr }

// isHubAt reports whether the receiver at addr has said that it is a hub.
func (all *receivers) isHubAt(addr weida.Address) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.ContainsFunc(all.listed, func(r *receiver) bool { return r.isHub && r.addr == addr })
}

// observeLocked brings the table up to date with the links, and reports whether any is up.
func (all *receivers) observeLocked(now time.Time) (hasLink bool) {
	up := all.links()
	for _, r := range all.listed {
		r.observe(up, now)
	}
	all.home.observe(len(up) == 0, now)
	return len(up) > 0
}

// turn is the permission to send one request over a link. It must be passed to finish.
type turn struct {
	link    steer.Link
	records []uplink.Record
	// isInquiry says that the only record may be sent once the receiver has confirmed room for it.
	isInquiry     bool
	takesLastRoom bool // it uses up a small room, and further records wait
	isWithinRoom  bool // the receiver has stated room for the records
	bytes         int

	isOrdered     bool      // by the caller's wish
	home          *receiver // at the time, if the turn followed the rule for ordered records
	sentAt        time.Time
	bytesInFlight int // at sentAt, including its own
}

// step is what a caller does next. Exactly one of turn, lacksLink, replace and changed is set.
type step struct {
	turn *turn
	// lacksLink says that the caller waits for a link.
	lacksLink bool
	// replace is an address whose link the caller closes and dials again.
	replace string
	// The caller asks again once changed is closed, or at retryAt unless that is zero.
	changed <-chan struct{}
	retryAt time.Time
}

// plan chooses a receiver for a batch of the first records. Without records, it chooses one for a single message, to
// which no limit applies.
func (all *receivers) plan(records []uplink.Record, isOrdered bool, now time.Time) step {
	all.mu.Lock()
	defer all.mu.Unlock()
	if !all.observeLocked(now) {
		return step{lacksLink: true}
	}
	candidates := all.candidatesLocked(isOrdered, now)
	if len(records) == 0 && len(candidates) > 0 {
		return step{turn: all.beginLocked(candidates[0], isOrdered)}
	}
	if url := all.replacementLocked(now); url != "" {
		return step{replace: url}
	}
	var retryAt time.Time
	if now.Before(all.home.awaitedUntil) {
		retryAt = all.home.awaitedUntil
	}
	for _, r := range candidates {
		if r.isBusy() {
			continue
		}
		n := r.limit.fitting(records, r.bytesInFlight)
		if !isOrdered && all.sharesLoadLocked(r) {
			n = r.speed.fitting(records[:n], r.bytesInFlight)
		}
		switch {
		case n > 0:
			t := all.beginLocked(r, isOrdered)
			r.load(t, records, n, now)
			return step{turn: t}
		case r.inFlight > 0: // its answer may raise the limit
		case now.Before(r.limit.askAt):
			retryAt = r.limit.askAt
		default:
			t := all.beginLocked(r, isOrdered)
			t.records = records[:1]
			t.isInquiry = true
			return step{turn: t}
		}
	}
	return step{changed: all.changed.Next(), retryAt: retryAt}
}

// sharesLoadLocked reports whether r is limited to its window, because records could go elsewhere. Another receiver
// counts even without a link, which may come up while r is busy with a large batch.
func (all *receivers) sharesLoadLocked(r *receiver) bool {
	isOrderAsked := r.hasConfirmed && all.needOrderLocked()
	isRival := func(other *receiver) bool { return other != r && other.isFallback == r.isFallback }
	return !isOrderAsked && slices.ContainsFunc(all.listed, isRival)
}

// candidatesLocked returns the receivers that may get the next request, the best first.
func (all *receivers) candidatesLocked(isOrdered bool, now time.Time) []*receiver {
	var only *receiver
	if all.usesHomeLocked(isOrdered) {
		only = all.home.choose(now)
	} else if ready := all.readyLocked(now); len(ready) > 0 {
		return ready
	} else {
		only = soonest(all.listed)
	}
	if only == nil || only.isLeaving || only == all.questioned {
		return nil
	}
	return []*receiver{only}
}

// readyLocked returns the receivers for unordered records, in the order of their turns. Those with fewer requests in
// flight go first, so one that has begun to hang gets few more.
func (all *receivers) readyLocked(now time.Time) []*receiver {
	next := slices.Index(all.listed, all.latest) + 1
	ready := slices.Concat(all.listed[next:], all.listed[:next])
	ready = slices.DeleteFunc(ready, func(r *receiver) bool { return !r.isReady(now) || r == all.questioned })
	ready = withoutSpares(ready, func(r *receiver) bool { return r.isFallback })
	ready = withoutSpares(ready, func(r *receiver) bool { return r.speed.lags(now) })
	slices.SortStableFunc(ready, func(a, b *receiver) int { return a.inFlight - b.inFlight })
	return ready
}

// withoutSpares deletes the spare receivers from list, if another one takes records.
func withoutSpares(list []*receiver, isSpare func(*receiver) bool) []*receiver {
	if slices.ContainsFunc(list, func(r *receiver) bool { return r.takesRecords() && !isSpare(r) }) {
		return slices.DeleteFunc(list, isSpare)
	}
	return list
}

// soonest returns the usable receiver whose rest ends first, or nil. A refused one comes last, because its answer would
// make the drain hold delivery.
func soonest(list []*receiver) (best *receiver) {
	for _, r := range list {
		switch {
		case !r.isUsable():
		case best == nil, best.state == refused && r.state != refused:
			best = r
		case r.state == refused && best.state != refused:
		case r.until.Before(best.until):
			best = r
		}
	}
	return best
}

// replacementLocked returns an address whose link is to be replaced, or "". While any receiver takes records, the
// others keep their links, over which an inquiry costs less than a handshake.
func (all *receivers) replacementLocked(now time.Time) string {
	if slices.ContainsFunc(all.listed, (*receiver).takesRecords) {
		return ""
	}
	for _, r := range all.listed {
		if r.isUsable() && r.wantsNewLink(now) {
			r.isLeaving = true
			r.replacements++
			return r.url
		}
	}
	return ""
}

// left reports that the link of a step's replace is closed.
func (all *receivers) left() {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.changed.Broadcast()
}

func (all *receivers) beginLocked(r *receiver, isOrdered bool) *turn {
	all.latest = r
	r.inFlight++
	t := &turn{link: r.link, isOrdered: isOrdered}
	if all.usesHomeLocked(isOrdered) {
		t.home = all.home.current
		all.home.inFlight++
	}
	return t
}

// load makes t a batch of the first n records.
func (r *receiver) load(t *turn, records []uplink.Record, n int, now time.Time) {
	t.records = records[:n]
	t.isInquiry = false
	t.isWithinRoom = r.limit.hasStatedRoom()
	t.bytes = r.limit.cost(t.records)
	r.bytesInFlight += t.bytes
	t.sentAt = now
	t.bytesInFlight = r.bytesInFlight
	r.limit.spend(t.bytes, n < len(records), now)
}

// offered turns an inquiry that was answered with yes into a batch of as many of the records as the room allows.
func (all *receivers) offered(t *turn, room *uplink.Room, records []uplink.Record, now time.Time) {
	all.mu.Lock()
	defer all.mu.Unlock()
	r := all.byURL[t.link.URL]
	isSmall := r.limit.offered(room, now)
	n := max(1, r.limit.fitting(records, r.bytesInFlight))
	r.load(t, records, n, now)
	t.takesLastRoom = isSmall && n < len(records)
}

// result is what finish tells the caller.
type result struct {
	isFull    bool
	isFailing bool // or refused
	// becameFull is set for the first refusal after a time without any.
	becameFull bool
	// hasAlternative says that another receiver is ready for the records.
	hasAlternative bool
	// formerHome is the address that ordered records have left with this turn, or "".
	formerHome string
}

// finish ends a turn. The answer is nil if the outcome says nothing about the receiver.
func (all *receivers) finish(t *turn, a *answer, now time.Time) (res result) {
	all.mu.Lock()
	defer all.mu.Unlock()
	defer all.changed.Broadcast()
	r := all.byURL[t.link.URL]
	r.inFlight--
	r.bytesInFlight -= t.bytes
	if t.home != nil {
		all.home.inFlight--
	}
	if len(t.records) > 0 {
		all.hop = t.records[0].LastHop()
	}
	if a == nil || r.link != t.link {
		return res
	}
	wasLimited := r.limit.isOn
	r.apply(t, *a, now)
	res.isFull = r.state == full
	res.becameFull = r.limit.isOn && !wasLimited
	res.isFailing = r.awaitsCheck()
	if a.hasStoredAny(t) {
		all.measureLocked(r, t, now)
		keepsOrder := t.home != nil && all.usesHomeLocked(t.isOrdered)
		if keepsOrder && all.home.stored(r, t.home, now) {
			res.formerHome = t.home.url
		}
	}
	if r.state != reachable {
		isAlternative := func(other *receiver) bool { return other != r && other.isReady(now) }
		res.hasAlternative = slices.ContainsFunc(all.candidatesLocked(t.isOrdered, now), isAlternative)
	}
	return res
}

// measureLocked compares an unordered batch that r has confirmed with the last ones of the other receivers.
func (all *receivers) measureLocked(r *receiver, t *turn, now time.Time) {
	if t.sentAt.IsZero() || t.home != nil {
		return
	}
	own := sample{bytes: t.bytesInFlight, latency: max(now.Sub(t.sentAt), time.Microsecond)}
	var rival sample
	for _, other := range all.readyLocked(now) {
		last := other.speed.last
		isComparable := other != r && other.takesRecords() && last.latency > 0
		if isComparable && (rival.latency == 0 || last.latency < rival.latency) {
			rival = last
		}
	}
	r.speed.confirmed(own, cmp.Or(rival, own), now)
}

// needOrder reports whether a receiver's last confirm asked for order, or none has confirmed yet.
func (all *receivers) needOrder() bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.needOrderLocked()
}

// usesHomeLocked reports whether records keep to the home. Once that has confirmed, only its own request for order counts.
// Another hub would get no batch in whose confirm it could withdraw its request.
func (all *receivers) usesHomeLocked(isOrdered bool) bool {
	switch home := all.home.current; {
	case all.spreadsOrdered:
		return false
	case isOrdered:
		return true
	case home.hasConfirmed:
		return home.needsOrder
	}
	return all.needOrderLocked()
}

func (all *receivers) needOrderLocked() bool {
	anyConfirmed := false
	for _, r := range all.listed {
		if r.needsOrder {
			return true
		}
		anyConfirmed = anyConfirmed || r.hasConfirmed
	}
	return !anyConfirmed
}

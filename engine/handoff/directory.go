package handoff

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"time"
)

const (
	// The pause between two listings starts at firstPause. It doubles up to idlePause, or up to watchPause while any
	// backlog exists.
	firstPause = 2 * time.Second
	watchPause = 30 * time.Second
	idlePause  = 5 * time.Minute
	// maxListingAge is how old a listing may be for a weir to claim a backlog from it.
	maxListingAge = 5 * time.Second
	// recoveryGrace lets the holders renew their leases after an outage of the bucket, before any counts as expired.
	recoveryGrace = 10 * time.Second
	// skipTime is how long a weir leaves a backlog alone that it could not read, or whose folder was empty.
	skipTime = 10 * time.Minute
)

var errTooManyEntries = fmt.Errorf("list the bucket: the prefix has more than %d entries, so some backlogs may be "+
	"missed: move other objects out of the prefix", maxListedEntries)

// directory knows which backlogs the bucket has, and who holds them. It is safe for concurrent use.
type directory struct {
	client  *client
	trouble *trouble
	// listed is signaled after each listing. It has one channel for each adopter, and is fixed before run is called.
	listed []chan<- struct{}
	wake   chan struct{} // capacity 1; signaled when nextAt has changed

	mu       sync.Mutex
	backlogs map[backlogName]*sighting
	foreign  refusals // the entries that belong to no backlog
	// roles has the backlogs for which this weir has a lease, or is about to write one.
	roles map[backlogName]role
	// leftAt says when this weir gave up a backlog. A listing that began earlier is out of date for that backlog.
	leftAt map[backlogName]time.Time

	listedAt    time.Time // when the last successful listing began
	appliedAt   time.Time // when it ended
	wantedAfter time.Time // a listing must begin after this for the directory to be current
	recoveredAt time.Time // when a listing last succeeded after a failure
	hasFailed   bool
	isCut       bool // the last successful listing has ended at its limit
	pause       time.Duration
	nextAt      time.Time
}

type role uint8

const (
	owns role = iota + 1
	adopts
)

// sighting is what the listings have shown of a backlog.
type sighting struct {
	sink SinkID
	// leaseTag is empty if it has no lease. tagSeenAt is when that value was first seen.
	leaseTag  string
	tagSeenAt time.Time
	// isRenewed is true if the lease has changed since the last call of refresh, so its holder is alive.
	isRenewed bool
	// freeSince is zero while another weir holds it.
	freeSince time.Time

	refused refusals
	// Until skipUntil, this weir does not claim it. isEmpty says that this is because its folder had no object.
	skipUntil time.Time
	isEmpty   bool
}

// refusals counts objects that this weir cannot use.
type refusals struct {
	count int
	last  string
	needs string // see Status.LastRefusalNeeds
}

func (r *refusals) add(name string, reason error) {
	r.count++
	r.last = fmt.Sprintf("%.200q: %v", name, reason)
	switch {
	case errors.Is(reason, errMissingKey):
		r.needs = RefusalNeedsKey
	case errors.Is(reason, errLaterVersion):
		r.needs = RefusalNeedsUpgrade
	case errors.Is(reason, errForAnotherWeir):
		r.needs = RefusalNeedsAccess
	default:
		r.needs = ""
	}
}

var errForeignName = errors.New("its name is not one that weir's hand-off uses")

func newDirectory(c *client, t *trouble) *directory {
	return &directory{
		client: c, trouble: t, wake: make(chan struct{}, 1),
		backlogs: map[backlogName]*sighting{}, roles: map[backlogName]role{}, leftAt: map[backlogName]time.Time{},
	}
}

// run lists the prefix whenever that is due, until ctx is done.
func (d *directory) run(ctx context.Context) {
	for ctx.Err() == nil {
		d.mu.Lock()
		wait := time.Until(d.nextAt)
		d.mu.Unlock()
		if wait <= 0 {
			_ = d.list(ctx) // The status has the error.
			continue
		}
		select {
		case <-ctx.Done():
		case <-d.wake:
		case <-time.After(wait):
		}
	}
}

// list lists the prefix once.
func (d *directory) list(ctx context.Context) error {
	began := time.Now()
	d.mu.Lock()
	d.nextAt = began.Add(idlePause) // A call of listSoon from now on asks for a further listing.
	d.mu.Unlock()

	entries, isCut, err := d.client.list(ctx, "")

	d.mu.Lock()
	if err == nil && d.hasFailed {
		d.recoveredAt = time.Now()
	}
	d.hasFailed = err != nil
	if err == nil && !began.Before(d.listedAt) {
		d.applyLocked(entries, began)
		d.isCut = isCut
	}
	d.pause = min(max(2*d.pause, firstPause), idlePause)
	if len(d.backlogs) > 0 || len(d.roles) > 0 || err != nil {
		d.pause = min(d.pause, watchPause)
	}
	d.listWithinLocked(d.pause - rand.N(d.pause/5))
	d.mu.Unlock()

	if isCut {
		err = errTooManyEntries
	}
	d.trouble.note(d, err)
	for _, adopter := range d.listed {
		signal(adopter)
	}
	return err
}

func (d *directory) applyLocked(entries []Entry, began time.Time) {
	leases := map[backlogName]Entry{} // A backlog without a lease has the zero entry.
	d.foreign = refusals{}
	for _, e := range entries {
		ofLease, isLease := strings.CutSuffix(e.Name, leaseSuffix)
		ofFolder, isFolder := strings.CutSuffix(e.Name, "/")
		switch {
		case isLease && backlogPattern.MatchString(ofLease):
			leases[backlogName(ofLease)] = e
		case isFolder && backlogPattern.MatchString(ofFolder):
			if _, hasLease := leases[backlogName(ofFolder)]; !hasLease {
				leases[backlogName(ofFolder)] = Entry{}
			}
		default:
			d.foreign.add(e.Name, errForeignName)
		}
	}
	maps.DeleteFunc(d.leftAt, func(_ backlogName, at time.Time) bool { return at.Before(began) })
	maps.DeleteFunc(d.backlogs, func(name backlogName, _ *sighting) bool {
		_, isListed := leases[name]
		return !isListed && d.roles[name] != adopts
	})
	for name, lease := range leases {
		_, isOutdated := d.leftAt[name]
		if !isOutdated && d.roles[name] == 0 {
			d.seeLocked(name, lease)
		}
	}
	d.listedAt = began
	d.appliedAt = time.Now()
}

// seeLocked notes the lease of a backlog that is not this weir's.
func (d *directory) seeLocked(name backlogName, lease Entry) {
	now := time.Now()
	s := d.backlogs[name]
	if s == nil {
		s = &sighting{leaseTag: lease.Tag, tagSeenAt: now}
		s.sink, _ = name.sink()
		d.backlogs[name] = s
	}
	if lease.Tag != s.leaseTag {
		s.leaseTag = lease.Tag
		s.tagSeenAt = now
		s.isRenewed = lease.Tag != ""
		s.isEmpty = false
	}
	// This weir's own clock ends a lease that the server dates in the future.
	age := max(lease.Age, now.Sub(s.tagSeenAt))
	remaining := max(leaseTime-age, recoveryGrace-now.Sub(d.recoveredAt))
	switch isHeld := lease.Name != "" && remaining > 0; {
	case isHeld:
		s.freeSince = time.Time{}
		// The server's times are in whole seconds.
		d.listWithinLocked(remaining + time.Second + rand.N(time.Second))
	case s.freeSince.IsZero():
		s.freeSince = now
	}
}

func (d *directory) listWithinLocked(delay time.Duration) {
	if at := time.Now().Add(delay); at.Before(d.nextAt) {
		d.nextAt = at
		signal(d.wake)
	}
}

// listSoon lists at once, and then at short intervals.
func (d *directory) listSoon() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pause = 0
	d.listWithinLocked(0)
}

// refresh distrusts all that is known, and lists again. Backlogs that this weir has refused get another try.
func (d *directory) refresh() {
	d.mu.Lock()
	d.wantedAfter = time.Now()
	for _, s := range d.backlogs {
		s.isRenewed = false
		s.skipUntil = time.Time{}
	}
	d.mu.Unlock()
	d.listSoon()
}

// own marks a backlog as this weir's own. Other weirs probably have backlogs too, so the listings become frequent.
func (d *directory) own(name backlogName) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.roles[name] = owns
	delete(d.backlogs, name)
	d.listWithinLocked(watchPause)
}

// offer is a free backlog. leaseTag is that of its expired lease, or empty if it has none.
type offer struct {
	name     backlogName
	leaseTag string
}

func (d *directory) isOfferedLocked(name backlogName, s *sighting) bool {
	return !s.freeSince.IsZero() && d.roles[name] == 0 && !time.Now().Before(s.skipUntil)
}

// hasOffer reports whether the last listing had a backlog that a sink could adopt.
func (d *directory) hasOffer(sink SinkID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, s := range d.backlogs {
		if s.sink == sink && d.isOfferedLocked(name, s) {
			return true
		}
	}
	return false
}

// reserve returns a free backlog of a sink, which then counts as adopted until leave is called. The choice is random,
// so that rivals seldom want the same one. If the last listing is too old, it asks for another instead.
func (d *directory) reserve(sink SinkID) (offer, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var offers []offer
	for name, s := range d.backlogs {
		if s.sink == sink && d.isOfferedLocked(name, s) {
			offers = append(offers, offer{name: name, leaseTag: s.leaseTag})
		}
	}
	if len(offers) == 0 || d.hasFailed {
		return offer{}, false
	}
	if time.Since(d.appliedAt) > maxListingAge {
		d.listWithinLocked(0)
		return offer{}, false
	}
	chosen := offers[rand.N(len(offers))]
	d.roles[chosen.name] = adopts
	return chosen, true
}

// noteRefused shows the refusals of an adoption that is under way.
func (d *directory) noteRefused(name backlogName, r refusals) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.backlogs[name]; s != nil {
		s.refused = r
	}
}

// parting says why this weir leaves a backlog.
type parting uint8

const (
	emptied    parting = iota // it has no object left that this weir knows of
	takenOver                 // another weir has its lease
	unreadable                // it has objects that this weir has refused
	neverHadObjects
)

// leave ends this weir's role in a backlog.
func (d *directory) leave(name backlogName, why parting) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	delete(d.roles, name)
	d.leftAt[name] = now
	s := d.backlogs[name]
	if s == nil {
		return
	}
	switch why {
	case emptied:
		delete(d.backlogs, name)
	case takenOver:
		*s = sighting{sink: s.sink, leaseTag: s.leaseTag, tagSeenAt: now}
	case unreadable:
		s.leaseTag = ""
		s.skipUntil = now.Add(skipTime)
	case neverHadObjects: // Some servers keep listing a folder after its last object is deleted.
		*s = sighting{sink: s.sink, freeSince: now, skipUntil: now.Add(skipTime), isEmpty: true}
	}
}

// expectMore says that a backlog which this weir has just left has further objects. The directory is not current until
// a listing has shown it again.
func (d *directory) expectMore() {
	d.mu.Lock()
	d.wantedAfter = time.Now()
	d.mu.Unlock()
	d.listSoon()
}

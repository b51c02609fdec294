package handoff

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/wab"
)

// This file has the way of adopted records from the bucket into the log.

const (
	// The log has at most windowRecords of an adopter's copies that wait, and about windowBytes. The adopter appends
	// again once half of the records are finished.
	windowRecords = 1000
	windowBytes   = 16 << 20
	// fetchBytes limits the objects that an adopter reads ahead.
	fetchBytes = 1 << 20
	// feedsPerStep lets several rounds of small objects into the log between two rounds of deletes.
	feedsPerStep = 8 * parallelRequests
)

// feed fills the window, as far as a few requests allow. It reports whether it could go on.
func (a *adopter) feed(ctx context.Context) (hasMore bool, err error) {
	for range feedsPerStep {
		hasMore, err = a.feedOnce(ctx)
		if err != nil || !hasMore || a.hasEnded.Load() {
			break
		}
	}
	return hasMore, err
}

// feedOnce goes on with the backlog that is being read, or claims another. It reports whether it did anything.
func (a *adopter) feedOnce(ctx context.Context) (bool, error) {
	a.counts.waitsFor = ""
	open, _ := a.term.Counts()
	if open == 0 {
		a.windowBytes = 0
	}
	i := slices.IndexFunc(a.backlogs, (*adoptedBacklog).isReading)
	if i < 0 {
		return a.reserve(open), nil
	}
	switch b := a.backlogs[i]; {
	case b.phase == claiming:
		return true, a.claim(ctx, b)
	case b.phase == listing:
		return true, a.list(ctx, b)
	case open > windowRecords/2 || a.windowBytes >= a.maxWindowBytes():
		return false, nil
	case !a.hasRoom():
		a.counts.waitsFor = AdoptionWaitsForRoom
		return false, nil
	case b.unread[0].payloads == nil:
		return true, a.load(ctx, b)
	default:
		return a.append(b, windowRecords-open)
	}
}

func (a *adopter) maxWindowBytes() int64 { return min(windowBytes, a.engine.MaxBytes()/16) }

// hasRoom keeps adopted records from taking the space that this weir's own need. A fleet's dead letters travel from
// weir to weir until somebody drops them, so they could fill any dead-letter queue.
func (a *adopter) hasRoom() bool {
	queueHasRoom := a.sink.Delivery.Letters.Stats().Room(deadletter.Spilled) > 0
	logHasRoom := a.engine.UsedBytes() <= a.engine.MaxBytes()/4*3 && !a.engine.LowSpace()
	return queueHasRoom && logHasRoom
}

// reserve picks the next backlog, if the sink could deliver it. open counts the copies that still wait in the log.
func (a *adopter) reserve(open int) bool {
	if !a.directory.hasOffer(a.sink.ID) {
		return false
	}
	isStuck := a.stuckSince.Load() != nil || a.sink.Delivery.Stats().Paused
	// Until the sink has shown that it works, one backlog is enough. Another weir may be better off.
	isUnproven := open > 0 && time.Since(a.sink.Delivery.LastAccepted()) > longOutage
	switch {
	case isStuck:
		a.counts.waitsFor = AdoptionWaitsForSink
		return false
	case !a.hasRoom():
		a.counts.waitsFor = AdoptionWaitsForRoom
		return false
	case isUnproven || open > windowRecords/2:
		return false
	}
	a.publishBusy()
	chosen, found := a.directory.reserve(a.sink.ID)
	if found {
		a.backlogs = append(a.backlogs, &adoptedBacklog{
			offer: chosen, lease: a.newLease(chosen.name, a.wake), passed: map[string]bool{}, denied: map[objectName]bool{},
		})
	}
	return found
}

// publishBusy is called before a backlog leaves the directory's offers, so that no status misses it in both places.
func (a *adopter) publishBusy() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.published.isBusy = true
}

// claim writes the lease, on condition that it is as the listing has shown it.
func (a *adopter) claim(ctx context.Context, b *adoptedBacklog) error {
	wasExpired := b.leaseTag != ""
	err := b.lease.take(ctx, Condition{IsAbsent: !wasExpired, HasTag: b.leaseTag})
	if errors.Is(err, ErrChanged) {
		a.leave(b, takenOver)
		return nil
	}
	if err != nil {
		return err
	}
	b.phase = listing
	if wasExpired {
		a.count(b)
		a.counts.expired++
		a.counts.lastExpired = time.Now()
		a.unlimited.Warn("adopting a backlog from an expired lease; the records of its owner's last seconds may be lost",
			"sink", a.sink.ID.Name, "backlog", string(b.name))
	}
	return nil
}

// count counts an adoption once.
func (a *adopter) count(b *adoptedBacklog) {
	if !b.isCounted {
		b.isCounted = true
		a.counts.adoptions++
	}
}

func (a *adopter) list(ctx context.Context, b *adoptedBacklog) error {
	entries, isCut, err := a.client.list(ctx, b.name.folder())
	if err != nil {
		return err
	}
	refusedBefore := b.refused.count
	b.add(entries)
	b.hasMore = isCut
	b.phase = reading
	if b.refused.count > refusedBefore {
		a.reportRefusal(b)
	}
	return nil
}

func (a *adopter) reportRefusal(b *adoptedBacklog) {
	a.directory.noteRefused(b.name, b.refused)
	a.log.Error("cannot adopt an object, which stays in the bucket", "object", b.refused.last)
}

// load decodes the next object of a backlog.
func (a *adopter) load(ctx context.Context, b *adoptedBacklog) error {
	o := b.unread[0]
	if o.body == nil {
		err := a.fetch(ctx, b)
		if o.body == nil {
			return a.skipUnavailable(o, err)
		}
	}
	body := o.body
	o.body = nil
	records, err := a.codec.decode(body, o.name.records)
	if err != nil {
		a.refuse(o, err)
		return nil
	}
	o.payloads = enveloped(records)
	o.keyID = keyIDOf(body)
	if !o.isRead() {
		o.makeSlots()
	}
	if !b.isCounted {
		a.count(b)
		a.unlimited.Info("adopting a backlog", "sink", a.sink.ID.Name, "backlog", string(b.name), "objects", len(b.unread))
	}
	return nil
}

// fetch reads the next object, and in parallel the small ones after it. It returns the error of the first, which is
// nil also if the failure of another has kept the first from being tried.
func (a *adopter) fetch(ctx context.Context, b *adoptedBacklog) error {
	next := b.unread[:1]
	bytes := b.unread[0].bytes
	for _, o := range b.unread[1:min(len(b.unread), parallelRequests)] {
		bytes += o.bytes
		if bytes > fetchBytes || o.body != nil {
			break
		}
		next = b.unread[:len(next)+1]
	}
	errs := make([]error, len(next))
	_ = a.requests.each(len(next), func(i int) error {
		next[i].body, errs[i] = a.get(ctx, next[i])
		return errs[i]
	})
	return errs[0]
}

// get returns a body that is not nil, unless it fails. It reads one byte more than the listing has announced, so that a
// server cannot make the adopter hold more, and an object that has grown fails its checksum.
func (a *adopter) get(ctx context.Context, o *adoptedObject) ([]byte, error) {
	body, _, err := a.client.get(ctx, o.path(), o.bytes, o.bytes+1)
	if err != nil {
		return nil, err
	}
	if body == nil {
		body = []byte{}
	}
	return body, nil
}

// skipUnavailable handles the failure to read an object. It returns the error if the request should be repeated.
func (a *adopter) skipUnavailable(o *adoptedObject, err error) error {
	switch b := o.backlog; {
	case errors.Is(err, ErrMissing):
		// Another weir has finished the object, or has put its other records into a new one.
		a.forget(o)
		b.passed[o.name.String()] = true
		b.phase = listing
	case errors.Is(err, ErrDenied) && !b.denied[o.name]: // Only a listing shows whether the object exists.
		a.forget(o)
		b.denied[o.name] = true
		b.phase = listing
	case errors.Is(err, ErrDenied):
		a.refuse(o, fmt.Errorf("%w: %s", errForAnotherWeir, oneLine(err)))
	default:
		return err
	}
	return nil
}

func (a *adopter) forget(o *adoptedObject) {
	a.withdraw(o)
	o.backlog.remove(func(other *adoptedObject) bool { return other == o })
}

// refuse leaves an object in the bucket. The backlog goes on after one that no weir can read. If another weir may be
// able to read it, the later objects are left to that weir too, so that they keep their order.
func (a *adopter) refuse(o *adoptedObject, reason error) {
	b := o.backlog
	b.refuse(o.name.String(), reason)
	a.reportRefusal(b)
	a.forget(o)
	if errors.Is(reason, errForAnotherWeir) {
		for _, later := range b.unread {
			a.withdraw(later)
			b.passed[later.name.String()] = true
		}
		b.unread = nil
	}
}

// append stores up to most copies from the next object of a backlog in the log. It reports whether it made progress.
func (a *adopter) append(b *adoptedBacklog, most int) (bool, error) {
	o := b.unread[0]
	var slots []*slot
	var payloads [][]byte
	bytes := int64(0)
	for i, s := range o.slots {
		if s.isInLog || s.isFinished {
			continue
		}
		if len(slots) == most || a.windowBytes+bytes >= a.maxWindowBytes() {
			break
		}
		slots = append(slots, s)
		payloads = append(payloads, o.payloads[i])
		bytes += int64(len(o.payloads[i]))
	}
	if len(slots) == 0 {
		o.payloads = nil
		b.taken = append(b.taken, o)
		b.unread = b.unread[1:]
		return true, nil
	}
	err := a.store(slots, payloads)
	if errors.Is(err, wab.ErrFull) || errors.Is(err, wab.ErrNoSpace) {
		a.counts.waitsFor = AdoptionWaitsForRoom
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("store adopted records: %w", err)
	}
	a.windowBytes += bytes
	a.counts.records += uint64(len(slots))
	a.sink.Delivery.EndLinger() // They have waited long enough, and no more come until they are finished.
	return true, nil
}

// store appends a copy for each slot to the log, or none.
func (a *adopter) store(slots []*slot, payloads [][]byte) (err error) {
	defer func() {
		if err == nil {
			return
		}
		for _, s := range slots {
			s.dropCopy()
		}
	}()
	stored := make([][]byte, len(slots))
	for i, s := range slots {
		stored[i], s.release, err = a.records.Fit(payloads[i])
		if err != nil {
			return err
		}
	}
	first, err := a.term.Append(stored...)
	if err != nil {
		return err
	}
	for i, s := range slots {
		s.isInLog = true
		s.number = first + tracking.Number(i)
		a.slots[s.number] = s
	}
	return nil
}

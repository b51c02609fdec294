package handoff

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/wab"
)

// This file has the way of adopted records from the bucket into the log.

const (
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
	i := slices.IndexFunc(a.backlogs, (*adoptedBacklog).isReading)
	if i < 0 {
		if i := slices.IndexFunc(a.backlogs, (*adoptedBacklog).needsRecheck); i >= 0 {
			return true, a.recheck(ctx, a.backlogs[i])
		}
		return a.reserve(), nil
	}
	b := a.backlogs[i]
	room, hasWindow := a.windowRoom(b)
	switch {
	case b.phase == claiming:
		return true, a.claim(ctx, b)
	case b.phase == listing:
		return true, a.list(ctx, b)
	case !hasWindow:
		return false, nil
	case !a.hasRoom():
		a.counts.waitsFor = AdoptionWaitsForRoom
		return false, nil
	case b.unread[0].payloads == nil:
		return true, a.load(ctx, b)
	default:
		return a.append(b, room)
	}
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
		a.leave(b, claimFailed)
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
	b.checkedAt = time.Now()
	entries, isCut, err := a.client.list(ctx, b.name.folder())
	if err != nil {
		return err
	}
	refusedBefore := b.refused.count
	b.add(entries)
	if !isCut {
		a.forgetUnlisted(b, entries)
	}
	b.hasMore = isCut
	b.phase = reading
	if b.refused.count > refusedBefore {
		a.reportRefusal(b)
	}
	return nil
}

// recheck lists a backlog that has been read. New objects get their time before the backlog is given back.
func (a *adopter) recheck(ctx context.Context, b *adoptedBacklog) error {
	err := a.list(ctx, b)
	if len(b.unread) > 0 {
		b.noteProgress()
	}
	return err
}

// forgetUnlisted forgets the objects that have failed a read, and that a listing lacks.
func (a *adopter) forgetUnlisted(b *adoptedBacklog, entries []Entry) {
	for _, o := range b.objects() {
		if b.doubted[o.name] && !slices.ContainsFunc(entries, func(e Entry) bool { return e.Name == o.name.String() }) {
			a.forget(o)
		}
	}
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
	records, marks, err := a.codec.decode(body, o.name.records)
	if err != nil {
		return a.skipUndecodable(o, len(body), err)
	}
	delete(b.doubted, o.name)
	o.payloads = enveloped(records)
	o.keyID = keyIDOf(body)
	if !o.isRead() {
		o.makeSlots(marks)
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
	case !isUnavailable(err):
		return err
	case !b.doubted[o.name]:
		// Another weir may have finished the object, or put its other records into a new one. Only a listing shows that.
		b.doubted[o.name] = true
		b.listAgain()
	case errors.Is(err, ErrMissing):
		a.forget(o)
		b.passed[o.name.String()] = true
	default:
		a.refuse(o, fmt.Errorf("%w: %s", errForAnotherWeir, oneLine(err)))
	}
	return nil
}

var errWrongAnswer = errors.New("read from the bucket: the answer is not the object that the listing has shown")

// skipUndecodable handles an answer of that size that is no valid object. A proxy or a server in trouble can give such
// an answer for an intact object. So the object counts as damaged only at the second answer, and only if that has the
// object's size. It returns an error if the request should be repeated.
func (a *adopter) skipUndecodable(o *adoptedObject, size int, reason error) error {
	b := o.backlog
	isProven := errors.Is(reason, errForAnotherWeir) || b.doubted[o.name] && int64(size) == o.bytes
	if isProven || b.phase == leaving {
		a.refuse(o, reason)
		return nil
	}
	wasDoubted := b.doubted[o.name]
	b.doubted[o.name] = true
	b.listAgain()
	if wasDoubted {
		return errWrongAnswer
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
		b.recount()
	}
}

// refuseRest gives a backlog back because of an object, of which the sink may have finished a part.
func (a *adopter) refuseRest(o *adoptedObject, reason error) {
	b := o.backlog
	b.refuse(o.name.String(), reason)
	a.reportRefusal(b)
	a.giveBack(b, unreadable)
}

var errRecordTooLarge = fmt.Errorf("%w: it has a record that is larger than wab.max_bytes", errForAnotherWeir)

// append stores copies from the next object of a backlog in the log, as far as room allows. It reports whether it made
// progress.
func (a *adopter) append(b *adoptedBacklog, room tracking.Size) (bool, error) {
	o := b.unread[0]
	var slots []*slot
	var payloads [][]byte
	bytes := int64(0)
	for i, s := range o.slots {
		if s.isInLog || s.isFinished {
			continue
		}
		isTooLarge := int64(len(o.payloads[i])) > a.engine.MaxBytes()
		if isTooLarge && len(slots) == 0 {
			if b.hasOpenCopies() { // The earlier records are delivered first.
				return false, nil
			}
			a.refuseRest(o, errRecordTooLarge)
			return true, nil
		}
		if isTooLarge || len(slots) == room.Copies || bytes >= min(room.Bytes, a.engine.MaxBytes()/trialShare) {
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
	if errors.Is(err, tracking.ErrEnded) { // The next step begins another term.
		return false, nil
	}
	if errors.Is(err, wab.ErrFull) || errors.Is(err, wab.ErrNoSpace) {
		a.counts.waitsFor = AdoptionWaitsForRoom
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("store adopted records: %w", err)
	}
	a.trialBytes += bytes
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
	pasts := make([][]tracking.Past, len(slots))
	for i, s := range slots {
		if s.past.Fate != tracking.Undecided {
			pasts[i] = []tracking.Past{s.past}
		}
		stored[i], s.release, err = a.records.Fit(payloads[i])
		if err != nil {
			return err
		}
	}
	first, err := a.term.Continue(stored, pasts)
	if err != nil {
		return err
	}
	for i, s := range slots {
		s.isInLog = true
		s.number = first + tracking.Number(i)
		s.object.hasOpenCopies = true
		a.slots[s.number] = s
	}
	return nil
}

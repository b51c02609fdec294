package handoff

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
)

// This file has an adopter's bookkeeping, which does no I/O.

// adoptedBacklog is a backlog whose lease an adopter has, or is about to write.
type adoptedBacklog struct {
	offer
	lease *lease
	phase phase
	// parting says why the adopter gives it back. It is emptied until the phase leaving or releasing.
	parting parting
	// progressAt is when it was reserved, or when one of its records last was finished or died.
	progressAt time.Time
	// checkedAt is when the adopter last tried to list it.
	checkedAt time.Time
	// records counts the unfinished records of its objects.
	records int64

	// unread has the objects with records that the log has yet to get, in their order. taken has the other objects that
	// are still needed.
	unread, taken []*adoptedObject
	// garbage has the paths of the objects whose records are all finished, or in other objects.
	garbage []string

	// passed has the names that a further listing must not add again, because they are refused or in garbage.
	passed map[string]bool
	// doubted has the objects of which one read has failed in a way that may be final.
	doubted map[objectName]bool
	refused refusals
	// hasMore is true if the last listing was cut at its limit.
	hasMore   bool
	isCounted bool
}

type phase uint8

const (
	claiming  phase = iota // the lease is yet to be written
	listing                // the folder is yet to be listed
	reading                // the objects are known
	leaving                // the copies are withdrawn, and the objects are yet to be brought up to date
	releasing              // the lease is yet to be deleted
)

// adoptedObject is an object of an adopted backlog.
type adoptedObject struct {
	backlog *adoptedBacklog
	name    objectName
	bytes   int64
	keyID   uint32

	// slots has one element for each of its records, once it has been read. unfinished counts those whose record is not
	// finished.
	slots      []*slot
	unfinished int
	// hasOpenCopies is true if some of its copies waited in the log at the last review.
	hasOpenCopies bool

	// body has the object, and then payloads its records, from when it is fetched until the log has them all.
	body     []byte
	payloads [][]byte
}

// slot is a record of an adopted object.
type slot struct {
	object *adoptedObject
	// isInLog is true while the present term has a copy of it, with that number.
	isInLog    bool
	number     tracking.Number
	isFinished bool
	// past is what has become of the record as of the last review, and stored is what its object says.
	past   tracking.Past
	stored tracking.Fate
	// release, unless it is nil, frees what the copy needs in memory.
	release func()
}

// dropCopy is called once the copy in the log is no longer to be sent.
func (s *slot) dropCopy() {
	s.isInLog = false
	if s.release != nil {
		s.release()
		s.release = nil
	}
}

func (o *adoptedObject) path() string { return o.backlog.name.path(o.name) }

// isRead is false until the object has been decoded.
func (o *adoptedObject) isRead() bool { return o.slots != nil }

func (o *adoptedObject) hasFinished() bool { return o.unfinished < len(o.slots) }

func (o *adoptedObject) makeSlots(marks letterMarks) {
	slots := make([]slot, o.name.records)
	o.slots = make([]*slot, len(slots))
	for i := range slots {
		slots[i] = slot{object: o, past: marks[i], stored: marks[i].Fate}
		o.slots[i] = &slots[i]
	}
	o.unfinished = len(o.slots)
}

func (o *adoptedObject) hasUnfinished(matches func(*slot) bool) bool {
	return slices.ContainsFunc(o.slots, func(s *slot) bool { return !s.isFinished && matches(s) })
}

// hasOutdatedMarks reports whether the object misstates the fate of a record.
func (o *adoptedObject) hasOutdatedMarks() bool {
	return o.hasUnfinished(func(s *slot) bool { return s.past.Fate != s.stored })
}

// hasOutdatedDeaths reports whether a record has died, or was requeued, since the object was written.
func (o *adoptedObject) hasOutdatedDeaths() bool {
	return o.hasUnfinished(func(s *slot) bool {
		return (s.past.Fate == tracking.Rejected) != (s.stored == tracking.Rejected)
	})
}

// replaceBy makes o stand for a new object, which has its unfinished records and their present marks.
func (o *adoptedObject) replaceBy(name objectName, body []byte) {
	var slots []*slot
	var payloads [][]byte
	for i, s := range o.slots {
		if s.isFinished {
			continue
		}
		s.stored = s.past.Fate
		slots = append(slots, s)
		if o.payloads != nil {
			payloads = append(payloads, o.payloads[i])
		}
	}
	o.name = name
	o.bytes = int64(len(body))
	o.keyID = keyIDOf(body)
	o.slots = slots
	o.payloads = payloads
	o.body = nil
}

// add takes the entries of a listing of the folder.
func (b *adoptedBacklog) add(entries []Entry) {
	known := map[objectName]*adoptedObject{}
	for _, o := range b.objects() {
		known[o.name] = o
	}
	for _, e := range entries {
		name, isValid := parseObjectName(e.Name)
		switch {
		case b.passed[e.Name]:
		case known[name] != nil:
			known[name].bytes = min(max(e.Bytes, 0), maxObjectBytes)
		case !isValid:
			b.refuse(e.Name, errForeignName)
		case e.Bytes > maxObjectBytes:
			b.refuse(e.Name, errTooLarge)
		default:
			known[name] = &adoptedObject{backlog: b, name: name, bytes: max(e.Bytes, 0)}
			b.unread = append(b.unread, known[name])
			b.records += int64(name.records)
		}
	}
	b.sortUnread()
}

// sortUnread does not rely on the order of a listing, which not every server keeps.
func (b *adoptedBacklog) sortUnread() {
	slices.SortFunc(b.unread, func(x, y *adoptedObject) int { return compareObjects(x.name, y.name) })
}

func (b *adoptedBacklog) objects() []*adoptedObject { return slices.Concat(b.taken, b.unread) }

// refuse leaves an entry of the folder where it is.
func (b *adoptedBacklog) refuse(entry string, reason error) {
	b.passed[entry] = true
	b.refused.add(b.name.folder()+entry, reason)
}

// discard has an object deleted. Its records must be finished, or in another object.
func (b *adoptedBacklog) discard(name objectName) {
	b.passed[name.String()] = true
	b.garbage = append(b.garbage, b.name.path(name))
}

// remove forgets the objects that match.
func (b *adoptedBacklog) remove(matches func(*adoptedObject) bool) {
	b.taken = slices.DeleteFunc(b.taken, matches)
	b.unread = slices.DeleteFunc(b.unread, matches)
	b.recount()
}

func (b *adoptedBacklog) recount() {
	b.records = 0
	for _, o := range b.objects() {
		b.records += int64(o.name.records - (len(o.slots) - o.unfinished))
	}
}

func (b *adoptedBacklog) noteProgress() {
	b.progressAt = time.Now()
	b.givenBack = 0
}

// listAgain has the folder listed before any further object is read.
func (b *adoptedBacklog) listAgain() {
	if b.phase == reading {
		b.phase = listing
	}
}

// readAgain makes the log get each unfinished record anew.
func (b *adoptedBacklog) readAgain() {
	b.unread = b.objects()
	b.taken = nil
	for _, o := range b.unread {
		for _, s := range o.slots {
			s.dropCopy()
		}
	}
	b.sortUnread()
}

// isReading reports whether the log has yet to get some of its records.
func (b *adoptedBacklog) isReading() bool {
	return b.phase < reading || b.phase == reading && len(b.unread) > 0
}

// needsRecheck is true for a backlog that lasts long, whose folder may have got further objects; see copier.recheck.
func (b *adoptedBacklog) needsRecheck() bool {
	return b.phase == reading && b.refused.count == 0 && time.Since(b.checkedAt) >= idlePause
}

func (b *adoptedBacklog) hasOpenCopies() bool {
	return slices.ContainsFunc(b.objects(), func(o *adoptedObject) bool { return o.hasOpenCopies })
}

// hasOnlyDead reports whether the adopter has read all of it, and only dead letters are left.
func (b *adoptedBacklog) hasOnlyDead() bool {
	isAlive := func(s *slot) bool { return s.past.Fate != tracking.Rejected }
	hasLiving := func(o *adoptedObject) bool { return o.hasUnfinished(isAlive) }
	return b.phase == reading && len(b.unread) == 0 && len(b.taken) > 0 && !slices.ContainsFunc(b.taken, hasLiving)
}

// isDone reports whether the adopter has nothing left to do in the folder.
func (b *adoptedBacklog) isDone() bool {
	if b.isReading() || len(b.garbage) > 0 {
		return false
	}
	if b.phase == leaving {
		isOutdated := func(o *adoptedObject) bool { return o.hasFinished() || o.hasOutdatedMarks() }
		return !slices.ContainsFunc(b.objects(), isOutdated)
	}
	return b.phase == releasing || len(b.taken) == 0
}

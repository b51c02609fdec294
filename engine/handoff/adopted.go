package handoff

import (
	"cmp"
	"slices"

	"github.com/weir-agent/weir/engine/tracking"
)

// This file has an adopter's bookkeeping, which does no I/O.

// adoptedBacklog is a backlog whose lease an adopter has, or is about to write.
type adoptedBacklog struct {
	offer
	lease *lease
	phase phase

	// unread has the objects with records that the log has yet to get, in their order. taken has the other objects that
	// are still needed.
	unread, taken []*adoptedObject
	// garbage has the paths of the objects whose records are all finished, or in other objects.
	garbage []string

	// passed has the names that a further listing must not add again, because they are refused or in garbage.
	passed  map[string]bool
	denied  map[objectName]bool // those to which the server has denied access once
	refused refusals
	// hadObjects is true once a listing has shown any, and hasMore if the last one was cut at its limit.
	hadObjects, hasMore bool
	isCounted           bool
}

type phase uint8

const (
	claiming  phase = iota // the lease is yet to be written
	listing                // the folder is yet to be listed
	reading                // the objects are known
	releasing              // the lease is yet to be deleted
)

// adoptedObject is an object of an adopted backlog.
type adoptedObject struct {
	backlog *adoptedBacklog
	name    objectName
	bytes   int64
	keyID   uint32

	// slots has one element for each of its records, once it has been read. unfinished counts those that are.
	slots      []*slot
	unfinished int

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

func (o *adoptedObject) makeSlots() {
	o.slots = make([]*slot, o.name.records)
	for i := range o.slots {
		o.slots[i] = &slot{object: o}
	}
	o.unfinished = len(o.slots)
}

// replaceBy makes o stand for a new object, which has its unfinished records.
func (o *adoptedObject) replaceBy(name objectName, body []byte) {
	var slots []*slot
	var payloads [][]byte
	for i, s := range o.slots {
		if s.isFinished {
			continue
		}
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
	known := map[objectName]bool{}
	for _, o := range b.objects() {
		known[o.name] = true
	}
	for _, e := range entries {
		b.hadObjects = true
		name, isValid := parseObjectName(e.Name)
		switch {
		case b.passed[e.Name] || known[name]:
		case !isValid:
			b.refuse(e.Name, errForeignName)
		case e.Bytes > maxObjectBytes:
			b.refuse(e.Name, errTooLarge)
		default:
			known[name] = true
			b.unread = append(b.unread, &adoptedObject{backlog: b, name: name, bytes: max(e.Bytes, 0)})
		}
	}
	b.sortUnread()
}

// sortUnread does not rely on the order of a listing, which not every server keeps.
func (b *adoptedBacklog) sortUnread() {
	slices.SortStableFunc(b.unread, func(x, y *adoptedObject) int {
		return cmp.Or(cmp.Compare(x.name.shard, y.name.shard), cmp.Compare(x.name.segment, y.name.segment),
			cmp.Compare(x.name.first, y.name.first))
	})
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
func (b *adoptedBacklog) isReading() bool { return b.phase < reading || len(b.unread) > 0 }

// isDone reports whether the adopter has nothing left to do in the folder.
func (b *adoptedBacklog) isDone() bool { return !b.isReading() && len(b.taken)+len(b.garbage) == 0 }

func (b *adoptedBacklog) parting() parting {
	switch {
	case b.refused.count > 0:
		return unreadable
	case !b.hadObjects:
		return neverHadObjects
	}
	return emptied
}

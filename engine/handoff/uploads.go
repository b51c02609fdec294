package handoff

import (
	"cmp"
	"path"
	"slices"
	"time"

	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// This file decides which objects a copier uploads, and makes them from the waiting records.

const (
	// An object has at most objectRecords, and at most objectBytes of payloads unless it has only one record. The new
	// objects of a shard are uploaded one after another, so they must be large for a burst to be copied quickly.
	objectRecords = 32_768
	objectBytes   = 8 << 20
	// A round of uploads takes no further object once it has roundBytes.
	roundBytes = 32 << 20
	// shrinkPause is the least time between two versions of an object whose records finish one by one.
	shrinkPause = 10 * time.Second
)

// round is the objects that are uploaded in parallel.
type round []*ownObject

func (r round) isFull() bool {
	bytes := 0
	for _, o := range r {
		bytes += len(o.upload.body)
	}
	return len(r) >= parallelRequests || bytes >= roundBytes
}

// prepareUploads returns the objects for the next round of uploads: the next new object of each shard, and then the
// replacements for existing objects. An object whose upload has failed keeps its name and its bytes.
//
// This is where the order holds. A round has only one new object of a shard, and the next follows once that is stored.
// The bucket therefore never has a record while it lacks an earlier one that waits. An adopter could not mend such a
// gap: it cannot know whether the owner will return with the earlier record, or never.
func (c *copier) prepareUploads() (next round) {
	for _, o := range c.objects {
		if o.needsUpload() && o.replaces != nil {
			o.replaces.replacedInLook = c.looks
		}
	}
	queues := c.queuedCopies()
	for i := 0; i < len(c.shards) && !next.isFull(); i++ {
		shard := (c.firstShard + i) % len(c.shards)
		if len(queues[shard]) > 0 {
			next = append(next, queues[shard][0])
		} else if o := c.copyNext(shard); o != nil {
			next = append(next, o)
		}
	}
	// The shards take turns, so that busy ones do not delay the others.
	if len(next) > 0 {
		c.firstShard = next[len(next)-1].name.shard + 1
	}
	for _, o := range c.objects {
		if o.needsUpload() && o.replaces != nil {
			next = append(next, o)
		}
	}
	keyID := c.codec.keyID()
	for _, old := range c.objects { // The loop does not reach the objects that it adds.
		if !c.needsReplacement(old, keyID) {
			continue
		}
		if next.isFull() {
			break
		}
		if o := c.replace(old); o != nil {
			next = append(next, o)
		}
	}
	return next
}

// queuedCopies returns each shard's new objects that are yet to be stored, the oldest first.
func (c *copier) queuedCopies() [][]*ownObject {
	queues := make([][]*ownObject, len(c.shards))
	for _, o := range c.objects {
		if o.needsUpload() && o.replaces == nil {
			queues[o.name.shard] = append(queues[o.name.shard], o)
		}
	}
	return queues
}

// shardsToPrepare returns the shards that have a new object in a round, and none to follow it.
func (c *copier) shardsToPrepare(uploading round) (shards []int) {
	for shard, queue := range c.queuedCopies() {
		if len(queue) == 1 && slices.Contains(uploading, queue[0]) {
			shards = append(shards, shard)
		}
	}
	return shards
}

// copyNext makes an object of the first records of a shard that are due and have no copy, or returns nil.
func (c *copier) copyNext(shard int) *ownObject {
	s := &c.shards[shard]
	hasMissed := false
	for {
		gap, found := firstGap(c.views[shard].Waiting, s.covered, s.due)
		if !found {
			s.due.From = s.due.To
			return nil
		}
		part, records := c.read(shard, gap)
		if c.noteMissed(shard, gap, part) {
			hasMissed = true
		}
		if hasMissed && len(records) > 0 {
			s.due.From = s.due.To
			signal(c.wake)
			return nil
		}
		s.due.From = part.Next
		s.covered.Add(part.Seen...)
		if len(records) > 0 {
			s.newest = c.addObject(shard, part, records)
			return s.newest
		}
	}
}

// noteMissed reports whether a read has passed over records of the log for the first time. They may have become letters
// since the look, so the later records must wait for another look. If they are missed again, they are unreadable, and
// must not keep the others from being copied.
func (c *copier) noteMissed(shard int, gap wab.Range, part account.Part) bool {
	passed := wab.Range{From: gap.From, To: part.Next}
	if len(part.Seen) > 0 {
		passed.To = part.Seen[0].From
	}
	if !passed.From.Before(passed.To) {
		return false
	}
	s := &c.shards[shard]
	unknown := tally.Ranges{passed}.Without(s.missed)
	if !slices.ContainsFunc(unknown, c.views[shard].InLog.Overlaps) {
		return false
	}
	s.missed.Add(passed)
	return true
}

// firstGap returns the first range within due that has waiting positions, and none that is covered. An object never
// reaches across the records of another, because its name could not show their order.
func firstGap(waiting, covered tally.Ranges, due wab.Range) (wab.Range, bool) {
	for {
		rest := waiting.After(due.From)
		if len(rest) == 0 {
			return wab.Range{}, false
		}
		if due.From.Before(rest[0].From) {
			due.From = rest[0].From
		}
		if !due.From.Before(due.To) {
			return wab.Range{}, false
		}
		if !covered.Has(due.From) {
			break
		}
		due.From = covered.Skip(due.From)
	}
	if later := covered.After(due.From); beginsBefore(later, due.To) {
		due.To = later[0].From
	}
	return due, true
}

// needsReplacement reports whether the waiting records of an object should go into a new one.
func (c *copier) needsReplacement(o *ownObject, keyID uint32) bool {
	if !o.isCopy() || o.replacedInLook == c.looks {
		return false
	}
	if o.backlog != c.current || o.keyID != keyID || o.rules != c.rules {
		return true
	}
	if o.state == listed {
		// The object may lack a letter that has come from another directory, or have another mark for it.
		hasLetters := c.waiting.HasLetters(o.name.shard, o.name.positions())
		hasBegun := !slices.Equal(o.claim, tally.Ranges{o.name.positions()})
		return hasLetters || hasBegun && c.goal != keepUp
	}
	v := &c.views[o.name.shard]
	deadDiffer, parkedDiffer := o.outdatedMarks(v)
	if c.goal != keepUp {
		return o.hasFinished() || deadDiffer || parkedDiffer
	}
	age := time.Since(o.createdAt)
	if deadDiffer { // Until that is stored, a crash would bring a dead letter back to life.
		return age >= c.interval
	}
	// The log is about to finish the rest. But a letter may stay for long, and an adopter would then send the object's
	// delivered records again.
	hasOnlyLetters := !slices.ContainsFunc(o.claim, v.InLog.Overlaps)
	return age >= shrinkPause && (parkedDiffer || hasOnlyLetters && o.hasFinished())
}

// replace makes an object of the first records that old still claims, or returns nil if there are none to be read.
func (c *copier) replace(old *ownObject) *ownObject {
	old.replacedInLook = c.looks
	shard := old.name.shard
	rest := wab.Range{From: old.claim[0].From, To: old.claim[len(old.claim)-1].To}
	part, records := c.read(shard, rest)
	if len(records) == 0 {
		old.release(part.Seen) // Those positions have the records of other sinks.
		return nil
	}
	o := c.addObject(shard, part, records)
	o.replaces = old
	return o
}

// read returns a part of the waiting records in a range, and the same records in the form for one object.
func (c *copier) read(shard int, r wab.Range) (account.Part, []uplink.Record) {
	part, err := c.waiting.Read(shard, r, objectRecords, objectBytes)
	c.readErr = cmp.Or(c.readErr, err)
	records, err := portable(c.records, part.Records)
	c.readErr = cmp.Or(c.readErr, err)
	records = records[:fitting(records)]
	if len(records) == len(part.Records) {
		return part, records
	}
	// The first record that is left out either does not fit, or cannot be converted.
	leftOut := wab.Position{Segment: part.Seen[0].From.Segment, Index: part.Records[len(records)].Index}
	part.Seen = part.Seen.Without(tally.Ranges{{From: leftOut, To: part.Next}})
	if len(part.Seen) == 0 { // After a merge of data directories, one position can have several records.
		records = nil
	}
	part.Records = part.Records[:len(records)]
	part.Next = leftOut
	if len(records) == 0 {
		part.Next.Index++
	}
	return part, records
}

// addObject encodes an object for the current backlog.
func (c *copier) addObject(shard int, part account.Part, records []uplink.Record) *ownObject {
	first := part.Seen[0].From
	name := objectName{
		shard: shard, segment: first.Segment, first: first.Index, last: part.Seen[len(part.Seen)-1].To.Index - 1,
		run: runOf(part.Records), records: len(records), token: c.token(),
	}
	o := &ownObject{
		backlog: c.currentBacklog(), name: name, claim: part.Seen, positions: part.Seen.Count(),
		createdAt: c.marks.latest().at, rules: c.rules,
	}
	marks := letterMarks{}
	for i := 0; i < len(records) && len(part.Letters) > 0; i++ {
		r := &part.Records[i]
		letter := part.Letters[r.ID]
		if letter == nil {
			continue
		}
		marks[i] = markOf(letter)
		at := tally.Run(wab.Position{Segment: first.Segment, Index: r.Index}, 1)
		if marks[i].Fate == tracking.Rejected {
			o.dead.Add(at)
		} else {
			o.parked.Add(at)
		}
	}
	body := c.codec.encode(records, marks)
	o.keyID = keyIDOf(body)
	o.upload = &upload{client: c.client, path: o.backlog.name.path(name), body: body}
	c.objects = append(c.objects, o)
	return o
}

// runOf returns the run of the log that has written all the records, or 0.
func runOf(records []record.Record) uint64 {
	address := records[0].Segment
	if slices.ContainsFunc(records, func(r record.Record) bool { return r.Segment != address }) {
		return 0
	}
	name, _ := segfile.ParseName(path.Base(address))
	return name.Run
}

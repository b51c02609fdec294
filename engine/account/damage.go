package account

import (
	"fmt"
	"sync"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/storage/wallog"
	"github.com/weir-agent/weir/wab"
)

// Place returns the shard and position of a record, given the address of its segment. The address of a missing
// segment, which ends after the number, will do.
func Place(address string, index uint64) (shard int, pos wab.Position, ok bool) {
	pos.Index = index
	_, err := fmt.Sscanf(address, "shard_%d/seg_%d", &shard, &pos.Segment)
	return shard, pos, err == nil && shard >= 0
}

// Damage charges the log's damage to the sinks that had yet to get those records. A damaged record does not say
// which source it was from, so it counts for each of them. The zero value is ready to use.
type Damage struct {
	mu       sync.Mutex
	accounts []*Account
	torn     map[string]bool // by the name of the report
	// Accounts are opened after the log. These are for them.
	earlier []segfile.Damage // found by earlier runs
	atStart []segfile.Damage
	started bool
}

// Recall takes note of the quarantine's reports. Call it before any account is opened.
func (d *Damage) Recall(reports []quarantine.Report) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, r := range reports {
		d.noteTornLocked(r.Damage)
		d.earlier = append(d.earlier, r.Damage)
	}
}

// noteTornLocked remembers a torn write. Recovery knows that it is one, but a reader that comes to it does not.
func (d *Damage) noteTornLocked(found segfile.Damage) {
	if !wallog.Torn(found) {
		return
	}
	if d.torn == nil {
		d.torn = map[string]bool{}
	}
	d.torn[found.Name()] = true
}

// Skipping implements wab.Observer.Skipping.
func (d *Damage) Skipping(_ int, found segfile.Damage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.noteTornLocked(found)
	if !d.started {
		d.atStart = append(d.atStart, found)
	}
	for _, a := range d.accounts {
		a.mu.Lock()
		if s, pos := a.place(found.Segment, found.FirstIndex); s != nil {
			s.chargeLocked(found, pos, s.finishedLocked(), d.torn[found.Name()])
			s.noteLocked()
		}
		a.mu.Unlock()
	}
}

// Started says that all accounts are open.
func (d *Damage) Started() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.started = true
	d.earlier = nil
	d.atStart = nil
}

// join adds an account, and charges it with the damage that no reader will come to.
func (d *Damage) join(a *Account) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.accounts = append(d.accounts, a)
	for _, found := range d.earlier {
		s, pos := a.place(found.Segment, found.FirstIndex)
		if s == nil || !s.continued || s.holds(pos.Segment) {
			continue
		}
		if s.tally.At.Segment <= pos.Segment { // a crash came between the report and the tally
			s.chargeLocked(found, pos, s.finishedBeforeStart(), false)
		}
	}
	for _, found := range d.atStart {
		if s, pos := a.place(found.Segment, found.FirstIndex); s != nil {
			s.chargeLocked(found, pos, s.finishedBeforeStart(), d.torn[found.Name()])
		}
	}
}

// finishedBeforeStart is like finishedLocked, before recovery moved the cursor past any missing segments.
func (s *Shard) finishedBeforeStart() tally.Ranges {
	former, known := s.account.opts.Former[s.number]
	if !known {
		return s.finishedLocked()
	}
	return tally.Union(tally.Ranges{{To: former.Next}}, former.Finished)
}

// place is like Place. It returns nil if the log has no such shard.
func (a *Account) place(address string, index uint64) (*Shard, wab.Position) {
	shard, pos, ok := Place(address, index)
	if !ok || shard >= len(a.shards) {
		return nil, pos
	}
	return a.shards[shard], pos
}

// chargeLocked counts the records of damage that begins at pos, unless they are finished or counted.
func (s *Shard) chargeLocked(d segfile.Damage, pos wab.Position, finished tally.Ranges, torn bool) {
	hit := tally.Run(pos, uint64(max(d.Lost, 0)))
	if d.Lost < 0 { // up to the next record that is known to exist
		hit.To = wab.Position{Segment: max(s.nextSegment(pos.Segment+1), pos.Segment+1)}
	}
	counted := tally.Union(s.torn, s.tally.Ranges(tally.Damaged), s.tally.Doubtful())
	fresh := tally.Ranges{hit}.Without(finished).Without(counted)
	if len(fresh) == 0 {
		return
	}
	switch {
	case torn:
		s.torn = tally.Union(s.torn, fresh)
	case d.Unreadable:
		s.addLocked(tally.Outcome{Kind: tally.Unreadable, Ranges: fresh})
	case d.Lost > 0:
		s.addLocked(tally.Outcome{Kind: tally.Damaged, Records: fresh.Count(), Ranges: fresh})
	case !s.tally.Ranges(tally.Uncounted).Has(fresh[0].From):
		s.addLocked(tally.Outcome{Kind: tally.Uncounted, Records: 1, Ranges: fresh})
	}
	s.scanned.outdate()
}

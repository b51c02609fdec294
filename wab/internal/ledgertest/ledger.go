// Package ledgertest checks what a WAL returns against what it has acked, with coordinates, sources and cursors.
// Package internal/test/ledger checks what arrives at a destination.
package ledgertest

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// Ledger is the oracle for the log's crash, fault and soak tests. It tracks which records were
// pushed, acked and confirmed, and checks that no acked record is missing. Records are keyed by
// payload, which must be unique. It is safe for concurrent use.
type Ledger struct {
	sourceOf func(payloads [][]byte) record.Source // nil if sources are not checked

	mu           sync.Mutex
	rows         map[string]*row
	places       map[place]string // the payload acked at each coordinate
	faults       []string         // coordinates that were acked twice
	next         int
	allowUnknown bool // tolerate unknown records
}

// Snapshot returns a copy of the ledger whose Check ignores records pushed later. Use it to check
// an image that is taken afterwards, while pushes continue.
func (l *Ledger) Snapshot() *Ledger {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &Ledger{
		rows: map[string]*row{}, places: map[place]string{}, faults: slices.Clone(l.faults), next: l.next,
		allowUnknown: true, sourceOf: l.sourceOf,
	}
	for p, r := range l.rows {
		clone := *r
		s.rows[p] = &clone
	}
	return s
}

type place struct {
	segment string
	index   uint64
}

type row struct {
	tier      record.Durability
	source    record.Source
	acked     bool
	confirmed bool
	segment   string
	index     uint64
}

// New returns an empty ledger. sourceOf gives each push its source, and may be nil.
func New(sourceOf func(payloads [][]byte) record.Source) *Ledger {
	return &Ledger{sourceOf: sourceOf, rows: map[string]*row{}, places: map[place]string{}}
}

// Payload returns a unique payload of at least n bytes.
func (l *Ledger) Payload(n int) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next++
	p := fmt.Appendf(nil, "#%d.", l.next)
	for len(p) < n {
		p = append(p, byte('a'+(l.next+len(p))%26))
	}
	return p
}

// Push appends payloads, waits, and records the acks. It returns the error from Append or Wait.
func (l *Ledger) Push(s *wab.Shard, d record.Durability, payloads ...[]byte) error {
	var source record.Source
	if l.sourceOf != nil {
		source = l.sourceOf(payloads)
	}
	l.mu.Lock()
	for _, p := range payloads {
		l.rows[string(p)] = &row{tier: d, source: source}
	}
	l.mu.Unlock()
	t, err := s.AppendFrom(source, d, payloads...)
	if err != nil {
		return err
	}
	err = t.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, p := range payloads {
		if t.Err(i) != nil {
			continue
		}
		r := l.rows[string(p)]
		r.segment, r.index = t.Coordinate(i)
		r.acked = true
		at := place{r.segment, r.index}
		if other, ok := l.places[at]; ok {
			l.faults = append(l.faults, fmt.Sprintf("%s/%d was acked for %.20q and again for %.20q", r.segment,
				r.index, other, p))
		}
		l.places[at] = string(p)
	}
	return err
}

// Confirm marks records as confirmed. Call it before Shard.Confirm.
func (l *Ledger) Confirm(records []record.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range records {
		if r := l.rows[string(records[i].Payload)]; r != nil {
			r.confirmed = true
		}
	}
}

// Acked returns how many records were acked.
func (l *Ledger) Acked() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.rows {
		if r.acked {
			n++
		}
	}
	return n
}

// Loss is the result of Check. The zero value means that the log matches the ledger.
type Loss struct {
	Missing     int    // acked and unconfirmed, but not found
	Redelivered int    // confirmed but read again, which is allowed after a crash
	First       string // describes the first missing record
}

// Check compares the records read from the cursor onwards with the ledger. If powerCut is set,
// Buffered records may be missing. The caller decides whether damage explains any other loss.
func (l *Ledger) Check(read []record.Record, powerCut bool) (loss Loss, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.faults) > 0 {
		return loss, errors.New(l.faults[0])
	}
	seen := map[string]bool{}
	ids := map[record.ID]bool{}
	for i := range read {
		r := &read[i]
		want, ok := l.rows[string(r.Payload)]
		switch {
		case !ok && l.allowUnknown:
			continue
		case !ok:
			return loss, fmt.Errorf("record %s/%d was never pushed: %.40q", r.Segment, r.Index, r.Payload)
		case ids[r.ID]:
			return loss, fmt.Errorf("id %v was read twice", r.ID)
		case l.sourceOf != nil && r.Source != 0 && r.Source != want.source:
			return loss, fmt.Errorf("record %s/%d came from source %d and is read as from %d", r.Segment, r.Index,
				want.source, r.Source)
		case r.ID != record.ComputeID(r.Segment, r.Index, r.Payload):
			return loss, fmt.Errorf("record %s/%d has a wrong id", r.Segment, r.Index)
		case want.acked && (want.segment != r.Segment || want.index != r.Index):
			return loss, fmt.Errorf("record %.20q was acked as %s/%d and is read as %s/%d", r.Payload, want.segment,
				want.index, r.Segment, r.Index)
		case i > 0 && read[i-1].Segment == r.Segment && read[i-1].Index >= r.Index:
			return loss, fmt.Errorf("record %s/%d comes after %d", r.Segment, r.Index, read[i-1].Index)
		case seen[string(r.Payload)]:
			return loss, fmt.Errorf("record %.20q was read twice", r.Payload)
		}
		if want.confirmed {
			loss.Redelivered++
		}
		seen[string(r.Payload)], ids[r.ID] = true, true
	}
	for p, r := range l.rows {
		if r.acked && !r.confirmed && !seen[p] && !(powerCut && r.tier == record.Buffered) {
			if loss.Missing == 0 {
				loss.First = fmt.Sprintf("record %.20q, acked %v as %s/%d", p, r.tier, r.segment, r.index)
			}
			loss.Missing++
		}
	}
	return loss, nil
}

// ForgetMissing writes off the records that a power cut or damage destroyed, so that later checks
// do not report them again.
func (l *Ledger) ForgetMissing(read []record.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	seen := map[string]bool{}
	for i := range read {
		seen[string(read[i].Payload)] = true
	}
	for p, r := range l.rows {
		if r.acked && !seen[p] {
			r.confirmed = true
		}
	}
}

// Recover is a faster Reopen for checking many images. It simulates a full disk, so that no new
// segments are created.
func Recover(fsys vfs.FS, opts wab.Options) ([]record.Record, []wab.Stats, error) {
	opts.MinFreeBytes = math.MaxInt64 / 2
	return Reopen(fsys, opts)
}

// ReadAll returns every record of a shard that is committed and not confirmed.
func ReadAll(s *wab.Shard) ([]record.Record, error) {
	from, _ := s.Cursor()
	r := s.NewReader(from)
	var all []record.Record
	for {
		n := len(all)
		var err error
		if all, err = r.Next(all, 1000, 1<<20, wab.Position{}); err != nil {
			return all, errors.Join(err, r.Close())
		}
		if len(all) == n {
			return all, r.Close()
		}
	}
}

// Reopen opens the log on fsys, reads every shard, and closes it. It returns the records and the
// statistics in shard order.
func Reopen(fsys vfs.FS, opts wab.Options) (read []record.Record, st []wab.Stats, err error) {
	opts.FS = fsys
	l, err := wab.Open("", opts)
	if err != nil {
		return nil, nil, err
	}
	for _, s := range l.Shards() {
		rs, err := ReadAll(s)
		if err != nil {
			return nil, nil, errors.Join(err, l.Close())
		}
		read = append(read, rs...)
		st = append(st, s.Stats())
	}
	return read, st, l.Close()
}

package drain

import (
	"context"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// slot is a batch in flight. It is finished when it has no pieces left.
type slot struct {
	end     wab.Position
	shard   int
	oldest  time.Time // when its first record was appended
	pieces  []*piece
	skipped uint64 // records filtered out by Options.Sources
}

// piece is a part of a batch that is sent in one call. A batch starts as a single piece. A piece
// with a job is waiting for disk I/O and is not sent.
type piece struct {
	slot        *slot
	records     []record.Record
	key         record.ID // batch key of records; set by the first attempt
	tries       int       // attempts at exactly these records
	parentTries int       // attempts at the larger pieces it was split from
	sent        int       // number of leading records that were sent before
	tried       time.Time // start of the last attempt; zero if none
	due         time.Time // earliest time of the next attempt
	failed      time.Time // last failure of this piece or its parent, excluding rejections
	busy        bool
	evidence

	job       jobKind
	letters   []deadletter.Letter // for deadLetterJob
	storeFull bool                // deadLetterJob found the store full
	// provisional is set if there were no other records to compare the letters with.
	provisional bool
}

type jobKind uint8

const (
	noJob          jobKind = iota
	deadLetterJob          // store letters in the dead-letter store
	settleJob              // mark the records as delivered
	storeCursorJob         // store the end of the batch, then send the records
)

// size returns how many records p holds.
func (p *piece) size() int {
	if p.job == deadLetterJob {
		return len(p.letters)
	}
	return len(p.records)
}

// child returns a piece that holds a subset of p's records and inherits its failure history.
func (p *piece) child(records []record.Record) *piece {
	return &piece{
		slot: p.slot, records: records, parentTries: p.parentTries + p.tries, failed: p.failed, evidence: p.inherit(),
	}
}

// split divides records into child pieces of n records each; the last may be smaller.
func (p *piece) split(records []record.Record, n int) (parts []*piece) {
	sent := p.sent
	for part := range slices.Chunk(records, n) {
		q := p.child(part)
		q.sent = min(max(sent, 0), len(part))
		sent -= n
		parts = append(parts, q)
	}
	return parts
}

// letter returns the dead letter for r, one of p's records.
func (p *piece) letter(r record.Record, o sinks.Outcome, now time.Time) deadletter.Letter {
	return deadletter.Letter{
		Record: r, Shard: p.slot.shard, Reason: o.Reason, Status: o.Status,
		Attempts: p.parentTries + p.tries, Died: now,
	}
}

// swap replaces p with others.
func (s *slot) swap(p *piece, others ...*piece) {
	pieces := make([]*piece, 0, len(s.pieces)+len(others)-1)
	for _, q := range s.pieces {
		if q == p {
			pieces = append(pieces, others...)
		} else {
			pieces = append(pieces, q)
		}
	}
	s.pieces = pieces
}

// expire removes the records appended before limit from p and returns their number.
func (p *piece) expire(limit time.Time) int {
	had := p.size()
	if p.job == deadLetterJob {
		kept := p.letters[:0]
		for _, l := range p.letters {
			if !l.Appended.Before(limit) {
				kept = append(kept, l)
			}
		}
		p.letters = kept
		return had - len(kept)
	}
	n := 0
	for i := range p.records {
		if p.records[i].Appended.Before(limit) {
			n++
		}
	}
	if n == 0 {
		return 0
	}
	kept := make([]record.Record, 0, had-n)
	for i := range p.records {
		if !p.records[i].Appended.Before(limit) {
			kept = append(kept, p.records[i])
		}
	}
	p.parentTries, p.tries = p.parentTries+p.tries, 0
	p.records, p.key, p.sent = kept, record.ID{}, min(p.sent, len(kept))
	return n
}

// runJob performs p's job.
func (p *piece) runJob(ctx context.Context, o origin) error {
	switch p.job {
	case deadLetterJob:
		return o.deadLetter(ctx, p.letters)
	case storeCursorJob:
		return o.storeCursor()
	}
	return o.settle(ctx, p.records)
}

package backlog

import (
	"maps"
	"slices"

	"github.com/weir-agent/weir/weida/broker"
)

// This file counts the messages that damage has destroyed. A page that is read shows which of its messages are
// gone. Damage after the newest checkpoint hides messages from the index, so those are found as gaps in the seqs.

// Damage is a part of a log that cannot be read.
type Damage struct {
	From    Pos    // of its first record
	Records uint64 // 0 if that is not known
}

// loss counts messages since the queue was created.
type loss struct{ total, acknowledged uint64 }

func (l loss) record(next broker.Seq) []byte {
	return newRecord(KindLoss, uint64(next), l.total, l.acknowledged)
}

func (b *Backlog) damages() []Damage {
	if b.opts.Damages == nil {
		return nil
	}
	return b.opts.Damages()
}

// lose counts a message that the index does not have any longer. The caller holds io and mu.
func (b *Backlog) lose(seq broker.Seq) {
	b.x.loss.total++
	b.unburied = append(b.unburied, seq)
	b.isLossUnsaved = true
}

// saveLoss stores the losses that are new. The count comes first, so a crash can only make it too high.
func (b *Backlog) saveLoss() error {
	if !b.isLossUnsaved {
		return nil
	}
	return b.appendLoss(b.x.loss)
}

func (b *Backlog) appendLoss(l loss) error {
	records := [][]byte{l.record(b.x.next)}
	for _, seq := range b.unburied {
		records = AppendOp(records, broker.Op{Kind: broker.OpSettle, Seq: seq})
	}
	if _, err := b.wrote(b.log.Append(records, Sync)); err != nil {
		return err
	}
	b.unburied = nil
	b.isLossUnsaved = false
	return nil
}

// AcknowledgeLoss stores that an operator knows of the lost messages, and returns how many were new.
func (b *Backlog) AcknowledgeLoss() (uint64, error) {
	b.io.Lock()
	defer b.io.Unlock()
	if b.closed {
		return 0, broker.ErrStoreClosed
	}
	was := b.x.loss
	if was.acknowledged == was.total {
		return 0, nil
	}
	if err := b.appendLoss(loss{total: was.total, acknowledged: was.total}); err != nil {
		return 0, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.x.loss.acknowledged = was.total
	return was.total - was.acknowledged, nil
}

// gapFinder follows the seqs of a replay. A refused message leaves a gap too, so a gap counts only across damage.
type gapFinder struct {
	damages func() []Damage
	// next is the lowest seq that a new message after the record at can have. It is 0 until a record has shown that.
	next broker.Seq
	at   Pos
	// missing has the seqs before next that are lost, and settledEarly those from next on that are settled.
	missing, settledEarly map[broker.Seq]bool
	// unnumbered counts the damaged records that no seqs enclose. Each may have been a message.
	unnumbered uint64
}

// newGapFinder returns the finder for a replay that begins at from.
func newGapFinder(damages func() []Damage, from Pos) *gapFinder {
	return &gapFinder{damages: damages, at: from, missing: map[broker.Seq]bool{}, settledEarly: map[broker.Seq]bool{}}
}

// damagedSince returns the number of damaged records from g.at up to end, or to the end of the log if that is zero.
func (g *gapFinder) damagedSince(end Pos) (records uint64) {
	for _, d := range g.damages() {
		if !d.From.before(g.at) && (end == Pos{} || d.From.before(end)) {
			records += max(d.Records, 1)
		}
	}
	return records
}

// reached takes a record which shows that each message before next was written earlier, if at all.
func (g *gapFinder) reached(next broker.Seq, at Pos) {
	switch {
	case g.next == 0:
		g.unnumbered += g.damagedSince(at)
	case next > g.next && g.damagedSince(at) > 0:
		for seq := g.next; seq < next; seq++ {
			if !g.settledEarly[seq] {
				g.missing[seq] = true
			}
		}
	}
	clear(g.settledEarly)
	g.next = max(g.next, next)
	g.at = at
}

// found takes a whole message, or a copy of one.
func (g *gapFinder) found(seq broker.Seq, at Pos) {
	delete(g.missing, seq)
	if seq >= g.next {
		g.reached(seq, at)
		g.next = seq + 1
	}
}

func (g *gapFinder) settled(seq broker.Seq) {
	delete(g.missing, seq)
	if seq >= g.next {
		g.settledEarly[seq] = true
	}
}

// countGaps counts what a replay has missed. The caller holds io and mu.
func (b *Backlog) countGaps(g *gapFinder) {
	for _, seq := range slices.Sorted(maps.Keys(g.missing)) {
		b.lose(seq)
	}
	if unnumbered := g.unnumbered + g.damagedSince(Pos{}); unnumbered > 0 {
		b.x.loss.total += unnumbered
		b.isLossUnsaved = true
	}
}

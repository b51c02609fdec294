package account

import (
	"cmp"
	"math"
	"slices"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

// place orders the letters of all shards and origins. A part of a backfill has every letter before one place, so the
// sink can deliver it without passing a letter of the next part.
type place struct {
	shard int
	pos   wab.Position
}

var (
	endOfShard = wab.Position{Segment: math.MaxUint64}
	endOfLog   = place{shard: math.MaxInt}
)

// copyOverhead is about what a letter takes besides its payload, in a DLQ and in the size of a backlog.
const copyOverhead = 512

func (p place) compare(other place) int {
	return cmp.Or(
		cmp.Compare(p.shard, other.shard),
		cmp.Compare(p.pos.Segment, other.pos.Segment),
		cmp.Compare(p.pos.Index, other.pos.Index),
	)
}

func (p place) isBefore(other place) bool { return p.compare(other) < 0 }

func (h *Successor) placeOf(l *deadletter.Letter) place {
	shard, pos, _ := h.places.Of(&l.Coordinate)
	return place{shard: shard, pos: pos}
}

// wantedCopy is a letter that the backfill has yet to copy.
type wantedCopy struct {
	place
	bytes int64
}

// endOfPart returns the place of the first letter that does not fit into room, or endOfLog if all do. Any room is
// enough for one letter.
func (b *backfill) endOfPart(origins []Origin, room int64) (place, error) {
	var atMost int64
	for _, from := range origins {
		stats := from.Letters.Stats()
		atMost += stats.Bytes + stats.Letters*copyOverhead
	}
	if atMost <= max(room, 0) { // this spares most backfills a read of the origins
		return endOfLog, nil
	}
	wanted, err := b.listWanted(origins)
	if err != nil {
		return place{}, err
	}
	newest, err := b.newestOwnLetter()
	if err != nil {
		return place{}, err
	}
	for _, next := range wanted {
		// A migration can have given the sink later letters. It cannot deliver those before it has the earlier ones.
		if room <= 0 && !next.isBefore(newest) {
			return next.place, nil
		}
		room -= next.bytes
	}
	return endOfLog, nil
}

// listWanted returns the remaining copies in their order. A letter that several origins have is listed once.
func (b *backfill) listWanted(origins []Origin) (wanted []wantedCopy, _ error) {
	for _, from := range origins {
		for l, err := range from.Letters.List() {
			if err != nil && !IsDamage(err) {
				return nil, err
			}
			if err == nil && b.to.Copies(&l, from) {
				wanted = append(wanted, wantedCopy{place: b.to.placeOf(&l), bytes: int64(len(l.Payload)) + copyOverhead})
			}
		}
	}
	slices.SortFunc(wanted, func(a, b wantedCopy) int { return a.compare(b.place) })
	return slices.Compact(wanted), nil
}

// newestOwnLetter returns the last place at which the sink has a letter of a gained source.
func (b *backfill) newestOwnLetter() (newest place, _ error) {
	for l, err := range b.to.account.opts.Letters.List() {
		if err != nil && !IsDamage(err) {
			return place{}, err
		}
		if err == nil && b.to.gained(l.Shard).Has(l.Source) && newest.isBefore(b.to.placeOf(&l)) {
			newest = b.to.placeOf(&l)
		}
	}
	return newest, nil
}

// finishPart stores how far the copy has come, before the sink delivers any of it.
func (b *backfill) finishPart() error {
	a := b.to.account
	a.mu.Lock()
	for _, s := range a.shards[:min(b.end.shard+1, len(a.shards))] {
		reached := endOfShard
		if s.number == b.end.shard {
			reached = b.end.pos
		}
		if b.isComplete {
			s.addLocked(tally.Outcome{Kind: tally.Mixed, Ranges: b.leftIn(s.number)})
		}
		s.tally.NoteCopy(reached, b.isComplete)
		s.noteLocked()
	}
	a.mu.Unlock()
	return a.Store()
}

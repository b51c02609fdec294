package backlog

import (
	"cmp"
	"iter"
	"slices"

	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/internal/origin"
	"github.com/weir-agent/weir/weida/internal/seqmap"
)

// pageSeqs is the number of seqs that a page can stand for.
const pageSeqs = 1024

// recordBytes is about what a message takes in a log, besides its labels and body.
const recordBytes = 88

// Pos is a place in a log. Several records may share one. The zero Pos is before all others.
type Pos struct{ Segment, Index uint64 }

func (p Pos) before(q Pos) bool {
	return p.Segment < q.Segment || p.Segment == q.Segment && p.Index < q.Index
}

// span is a part of the log, with both ends included. offset is the cost of all records before it. It
// only guides compaction.
type span struct {
	from, to Pos
	offset   int64
}

// page indexes the live messages from first to last. Pages do not overlap, and none is empty.
type page struct {
	first, last broker.Seq
	live        [pageSeqs / 64]uint64
	count       int
	bytes       int    // the charge of the live messages
	uncharged   int    // about the bytes of their origins that the charge leaves out
	inexact     bool   // bytes or live is an estimate until the page is read
	spans       []span // in log order
}

func (p *page) has(seq broker.Seq) bool {
	i := seq - p.first
	return seq >= p.first && seq <= p.last && p.live[i/64]&(1<<(i%64)) != 0
}

func (p *page) flip(seq broker.Seq) { p.live[(seq-p.first)/64] ^= 1 << ((seq - p.first) % 64) }

// newestFirst yields the live seqs.
func (p *page) newestFirst() iter.Seq[broker.Seq] {
	return func(yield func(broker.Seq) bool) {
		for i := int(p.last - p.first); i >= 0; i-- {
			if seq := p.first + broker.Seq(i); p.has(seq) && !yield(seq) {
				return
			}
		}
	}
}

// size returns about what a copy of the page takes in the log.
func (p *page) size() int64 {
	return int64(p.bytes + p.uncharged - p.count*(broker.MessageCharge-recordBytes))
}

// index is the state of a queue without its messages. It does no I/O.
type index struct {
	pageBytes int64
	pages     []*page // sorted by seq
	order     []*page // sorted by first span; it also has pages that have become empty
	count     int
	bytes     int
	next      broker.Seq
	attempts  seqmap.Map[broker.Seq, uint64] // of live messages, unless 0
	ids       idWindow
	arrivals  []arrival // sorted by seq
	loss      loss
}

func newIndex(o *Options) index {
	return index{pageBytes: min(1<<20, o.SlackBytes/4), next: 1, ids: idWindow{size: o.Window}}
}

// search returns the number of pages that begin at or before seq.
func (x *index) search(seq broker.Seq) int {
	if n := len(x.pages); n == 0 || x.pages[n-1].first <= seq {
		return n
	}
	i, found := slices.BinarySearchFunc(x.pages, seq, func(p *page, s broker.Seq) int {
		return cmp.Compare(p.first, s)
	})
	if found {
		i++
	}
	return i
}

// find returns the page of a live message, or nil.
func (x *index) find(seq broker.Seq) *page {
	if i := x.search(seq); i > 0 && x.pages[i-1].has(seq) {
		return x.pages[i-1]
	}
	return nil
}

// after returns the page of the first live message after seq, or nil.
func (x *index) after(seq broker.Seq) *page {
	i := x.search(seq)
	if i > 0 {
		for newest := range x.pages[i-1].newestFirst() {
			if newest > seq {
				return x.pages[i-1]
			}
			break
		}
	}
	if i < len(x.pages) {
		return x.pages[i]
	}
	return nil
}

// add records that a whole copy of a message is at the end of the log, and returns its page.
func (x *index) add(m broker.Stored, at span) *page {
	i := x.search(m.Seq)
	var p *page
	if i > 0 {
		p = x.pages[i-1]
	}
	near := p != nil && at.offset-p.spans[len(p.spans)-1].offset < x.pageBytes
	switch {
	case p == nil || m.Seq > p.last && (!near || m.Seq-p.first >= pageSeqs || p.size() >= x.pageBytes):
		p = &page{first: m.Seq, spans: []span{at}}
		x.pages, x.order = slices.Insert(x.pages, i, p), append(x.order, p)
	case near:
		p.spans[len(p.spans)-1].to = at.to
	default:
		p.spans = append(p.spans, at)
	}
	if p.last = max(p.last, m.Seq); !p.has(m.Seq) {
		p.flip(m.Seq)
		x.resize(p, 1, charge(m.Message))
		p.uncharged += origin.Free(m.Message.Origin)
		x.ids.add(m.Seq, m.Message.KnownID())
	}
	x.attempted(m.Seq, m.Attempts)
	return p
}

func charge(m *broker.Message) int {
	return broker.MessageCharge + len(m.Topic) + len(m.ContentType) + len(m.TraceParent) + len(m.TraceState) +
		origin.Charged(m.Origin) + len(m.Body)
}

func (x *index) resize(p *page, count, bytes int) {
	p.count, p.bytes = p.count+count, p.bytes+bytes
	x.count, x.bytes = x.count+count, x.bytes+bytes
}

func (x *index) attempted(seq broker.Seq, n uint64) {
	if n > 0 && x.find(seq) != nil {
		x.attempts.Set(seq, max(x.attempts.Get(seq), n))
	}
}

// remove forgets a message, and returns its charge. bytes is that charge, or 0 if it is not known.
func (x *index) remove(seq broker.Seq, bytes int) int {
	p := x.find(seq)
	if p == nil {
		return 0
	}
	if bytes == 0 || p.count == 1 {
		bytes, p.inexact = p.bytes/p.count, true
	}
	p.flip(seq)
	p.uncharged -= p.uncharged / p.count
	x.resize(p, -1, -bytes)
	x.attempts.Delete(seq)
	if p.count > 0 {
		return bytes
	}
	if i := x.search(seq) - 1; i == 0 {
		x.pages[0], x.pages = nil, x.pages[1:]
	} else {
		x.pages = slices.Delete(x.pages, i, i+1)
	}
	return bytes
}

// front returns the page with the earliest span, or nil.
func (x *index) front() *page {
	for len(x.order) > 0 && x.order[0].count == 0 {
		x.order[0], x.order = nil, x.order[1:]
	}
	if len(x.order) == 0 {
		return nil
	}
	return x.order[0]
}

// clip removes from the spans what is before start, where the log begins.
func (x *index) clip(start Pos) {
	for _, p := range x.pages {
		for len(p.spans) > 0 && p.spans[0].from.before(start) {
			if p.inexact = true; p.spans[0].to.before(start) {
				p.spans = p.spans[1:]
			} else {
				p.spans[0].from = start
			}
		}
	}
}

// sortOrder rebuilds order. Every page must have a span.
func (x *index) sortOrder() {
	x.order = slices.SortedFunc(slices.Values(x.pages), func(p, q *page) int {
		a, b := p.spans[0].from, q.spans[0].from
		return cmp.Or(cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.Index, b.Index))
	})
}

// KnownID is the id of a message, kept for deduplication.
type KnownID struct {
	Seq broker.Seq
	ID  broker.ID
}

// idWindow has the ids of the messages with the highest seqs, live or not.
type idWindow struct {
	size int
	ids  []KnownID // in any order, with repeats, and up to twice size
}

func (w *idWindow) add(seq broker.Seq, id broker.ID) {
	if id == (broker.ID{}) || w.size <= 0 {
		return
	}
	if len(w.ids) == cap(w.ids) { // append would grow a long slice by only a quarter
		w.ids = append(make([]KnownID, 0, min(16+4*len(w.ids), 2*w.size)), w.ids...)
	}
	if w.ids = append(w.ids, KnownID{seq, id}); len(w.ids) >= 2*w.size {
		w.sorted()
	}
}

// sorted returns the window, oldest first. The result is valid until the next add.
func (w *idWindow) sorted() []KnownID {
	slices.SortFunc(w.ids, func(a, b KnownID) int { return cmp.Compare(a.Seq, b.Seq) })
	w.ids = slices.Compact(w.ids)
	w.ids = slices.Delete(w.ids, 0, max(0, len(w.ids)-w.size))
	return w.ids
}

// splitIDs returns the ids of settled and of live messages.
func (x *index) splitIDs() (settled, live []KnownID) {
	live = make([]KnownID, 0, min(x.count, len(x.ids.ids)))
	for _, known := range x.ids.sorted() {
		if x.find(known.Seq) == nil {
			settled = append(settled, known)
		} else {
			live = append(live, known)
		}
	}
	return settled, live
}

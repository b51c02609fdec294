package broker

import "hash/maphash"

// window is the deduplication window: the most recently admitted ids, up to size.
//
// It is a hash table whose chains run from newer to older ids through a ring. So an id that leaves the ring needs
// no unlinking. With a map, that turnover took a fifth of the time to admit a batch.
type window struct {
	size int
	seed maphash.Seed
	// Each add takes the next age, from 1. The ring holds the ages after dropped up to newest, each at its age
	// modulo the length. count is how many of those are not removed.
	ring            []windowSlot
	dropped, newest uint64
	count           int
	chains          []uint64 // the newest age for each hash
}

type windowSlot struct {
	id    ID // zero once it is removed
	seq   Seq
	older uint64 // the next age in its chain
}

func newWindow(size int) window {
	w := window{size: size, seed: maphash.MakeSeed()}
	w.resize(16)
	return w
}

func (w *window) at(age uint64) *windowSlot { return &w.ring[age%uint64(len(w.ring))] }

func (w *window) chain(id ID) *uint64 {
	return &w.chains[maphash.Comparable(w.seed, id)%uint64(len(w.chains))]
}

// slot returns the slot of id, or nil.
func (w *window) slot(id ID) *windowSlot {
	if id == (ID{}) {
		return nil
	}
	for age := *w.chain(id); age > w.dropped; age = w.at(age).older {
		if w.at(age).id == id {
			return w.at(age)
		}
	}
	return nil
}

// find returns the latest message with an id.
func (w *window) find(id ID) (Seq, bool) {
	if s := w.slot(id); s != nil {
		return s.seq, true
	}
	return 0, false
}

func (w *window) remove(id ID) {
	if s := w.slot(id); s != nil {
		s.id = ID{}
		w.count--
	}
}

func (w *window) add(id ID, seq Seq) {
	if id == (ID{}) || w.size <= 0 {
		return
	}
	w.remove(id)
	for w.count == w.size {
		w.dropped++
		if w.at(w.dropped).id != (ID{}) {
			w.count--
		}
	}
	if w.newest-w.dropped == uint64(len(w.ring)) {
		w.resize(16 + min(3*w.count, w.size)*5/4)
	}
	w.push(id, seq)
}

func (w *window) push(id ID, seq Seq) {
	w.newest++
	w.count++
	chain := w.chain(id)
	*w.at(w.newest) = windowSlot{id: id, seq: seq, older: *chain}
	*chain = w.newest
}

// resize builds the table anew, without the removed ids.
func (w *window) resize(slots int) {
	old := *w
	*w = window{size: old.size, seed: old.seed, ring: make([]windowSlot, slots), chains: make([]uint64, 2*slots)}
	for age := old.dropped + 1; age <= old.newest; age++ {
		if s := old.at(age); s.id != (ID{}) {
			w.push(s.id, s.seq)
		}
	}
}

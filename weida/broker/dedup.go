package broker

// window is the deduplication window: the most recently admitted ids, up to size.
type window struct {
	size  int
	known map[ID]lastSeen
	order []agedID // oldest first; an element is stale if its age differs from that in known
	age   uint64
}

// lastSeen records the latest message with an id, and when it was added.
type lastSeen struct {
	seq Seq
	age uint64
}

type agedID struct {
	id  ID
	age uint64
}

func newWindow(size int) window {
	return window{size: size, known: map[ID]lastSeen{}}
}

func (w *window) find(id ID) (Seq, bool) {
	m, ok := w.known[id]
	return m.seq, ok
}

func (w *window) add(id ID, seq Seq) {
	if id == (ID{}) || w.size <= 0 {
		return
	}
	w.age++
	w.known[id] = lastSeen{seq, w.age}
	w.order = append(w.order, agedID{id, w.age})
	for len(w.known) > w.size || len(w.order) > 2*w.size {
		w.trim()
	}
}

func (w *window) trim() {
	oldest := w.order[0]
	w.order = w.order[1:]
	if w.known[oldest.id].age == oldest.age {
		w.remove(oldest.id)
	}
}

func (w *window) remove(id ID) {
	delete(w.known, id)
}

package broker

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTheWindowHoldsExactlyTheNewestIDs(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for _, size := range []int{1, 16, 100} {
		w, seqs := newWindow(size), map[ID]Seq{}
		var newest []ID
		for seq := range Seq(5000) {
			id := ID{1, byte(rng.IntN(2 * size))}
			if got, known := w.find(id); known != slices.Contains(newest, id) || known && got != seqs[id] {
				t.Fatalf("size %d, step %d: found %d, %v", size, seq, got, known)
			}
			newest = slices.DeleteFunc(newest, func(other ID) bool { return other == id })
			if rng.IntN(5) == 0 {
				w.remove(id)
				continue
			}
			w.add(id, seq)
			seqs[id] = seq
			newest = append(newest, id)
			newest = newest[max(0, len(newest)-size):]
		}
		if _, known := w.find(ID{}); known || len(w.ring) > 16+2*size {
			t.Errorf("size %d: the zero id is known, or the ring has %d slots", size, len(w.ring))
		}
	}
}

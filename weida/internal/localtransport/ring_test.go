package localtransport

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"
)

// A ring returns bytes in the order they were written and never exceeds its limit.
func TestRing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(1, 2000).Draw(t, "bound")
		var r ring
		var want []byte
		next := byte(0)
		for range rapid.IntRange(1, 100).Draw(t, "steps") {
			if rapid.Bool().Draw(t, "put") {
				p := make([]byte, rapid.IntRange(0, 1500).Draw(t, "bytes"))
				for i := range p {
					p[i] = next
					next++
				}
				n := r.write(p, limit)
				if n != min(len(p), limit-len(want)) {
					t.Fatalf("wrote %d of %d bytes with %d of %d in use", n, len(p), len(want), limit)
				}
				want = append(want, p[:n]...)
				next -= byte(len(p) - n)
				continue
			}
			p := make([]byte, rapid.IntRange(0, 1500).Draw(t, "room"))
			n := r.read(p)
			if n != min(len(p), len(want)) || !bytes.Equal(p[:n], want[:n]) {
				t.Fatalf("wrong data: got %d bytes, want %d", n, min(len(p), len(want)))
			}
			want = want[n:]
		}
		if r.length != len(want) || len(r.buf) > max(limit, 0) {
			t.Fatalf("got length %d and capacity %d, want %d and at most %d", r.length, len(r.buf), len(want), limit)
		}
	})
}

package session

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// Whatever links do, the total stays within the limit, and a link within its share is never evicted.
func TestDrawnUse(t *testing.T) {
	const limit, links = 1 << 20, 16
	type link struct {
		*account
		charged, bodies int
	}
	for seed := range uint64(50) {
		rng, b, evictions := rand.New(rand.NewPCG(seed, 0)), newBudget(limit), 0
		all := make([]*link, links)
		for range 2000 {
			for i := range all {
				if all[i] == nil {
					l := new(link)
					all[i], l.account = l, b.Open(func() {
						if l.charged+l.bodies <= limit/(6*links) {
							t.Fatalf("seed %d: a link with %d bytes was evicted", seed, l.charged+l.bodies)
						}
						all[i] = nil
						evictions++
					})
				}
			}
			l, n := all[rng.IntN(links)], rng.IntN(1<<rng.IntN(20))
			switch rng.IntN(5) {
			case 0:
				l.charged += n
				l.Charge(n)
			case 1:
				if l.bodies += n; !l.Hold(n) {
					l.bodies -= n
				}
			case 2:
				l.Charge(-l.charged)
				l.charged = 0
			case 3:
				l.Release(l.bodies)
				l.bodies = 0
			default:
				l.Progress(n)
			}
			total, bodies := 0, 0
			for _, l := range all {
				if l != nil {
					total, bodies = total+l.charged+l.bodies, bodies+l.bodies
				}
			}
			if total > limit || bodies > maxBodies(limit) || int64(total) != b.used.Load() {
				t.Fatalf("seed %d: links hold %d, %d in bodies; the budget counts %d", seed, total, bodies,
					b.used.Load())
			}
		}
		if evictions == 0 {
			t.Errorf("seed %d: no link was evicted", seed)
		}
	}
}

func TestBodiesAreTakenOnlyFromStalledLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, evicted := newBudget(48<<20), false
		slow, other := b.Open(func() { evicted = true }), b.Open(func() { t.Error("the new link was evicted") })
		slow.Hold(16 << 20)
		for range 5 {
			slow.Progress(8000)
			time.Sleep(time.Second) // fake time
			if other.Hold(17<<20) || evicted {
				t.Fatal("a slow link lost its body")
			}
		}
		time.Sleep(time.Second)
		if !other.Hold(17<<20) || !evicted {
			t.Error("a stalled link kept its body")
		}
	})
}

func TestBusyLinkOutlastsStalledOnes(t *testing.T) {
	b, evicted := newBudget(1<<20+3*linkCost), 0
	busy := b.Open(func() { t.Error("the busy link was evicted") })
	busy.Progress(1 << 20)
	busy.Charge(512 << 10)
	for range 100 {
		b.Open(func() { evicted++ }).Charge(200 << 10)
	}
	if evicted != 98 {
		t.Errorf("%d links were evicted, want 98", evicted)
	}
}

func TestIdleLinksShrinkTheBudget(t *testing.T) {
	const limit = 96 << 20
	b := newBudget(limit)
	a := b.Open(func() { t.Error("the link was evicted") })
	if !a.Hold(maxBodies(limit)) {
		t.Error("a lone link cannot hold the largest body")
	}
	a.Release(maxBodies(limit))
	for range 10_000 {
		b.Open(func() {})
	}
	if !a.Hold(limit/4) || a.Hold(1) {
		t.Error("among many links, bodies should get a quarter of the budget")
	}
	a.Release(limit / 4)
	evicted := false
	if b.Open(func() { evicted = true }).Charge(limit/3 + 1); !evicted {
		t.Error("among many links, one holds over a third of the budget")
	}
}

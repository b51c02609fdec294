package weidasource

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/testtier"
	"github.com/weir-agent/weir/internal/uplink"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs/vfstest"
)

// Batches overlap, arrive in any order and wait for their sync together, through kills, power cuts and, in every
// other history, failing syncs.
func TestResendsAreStoredOnceAndConfirmsHold(t *testing.T) {
	heads := []*uplink.Head{{Segment: "a"}, {Segment: "b"}, {Segment: "a", Origin: record.Origin{Peer: "other"}}}
	name := func(peer, segment string, index uint64) string { return fmt.Sprint(peer, "/", segment, "/", index) }
	for seed := range uint64(testtier.Size(60, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng, badDisk := rand.New(rand.NewPCG(seed, 1)), seed%2 == 1
			h := openHub(t, vfstest.NewDisk())
			s, confirmed := newStore(h.wiring()), map[string]bool{}
			var waits []func()
			finish := func() {
				for _, wait := range waits {
					wait()
				}
				waits = nil
			}
			for range 80 {
				switch step := rng.IntN(20); {
				case step < 10:
					var batch []uplink.Record
					head, index := heads[rng.IntN(3)], rng.Uint64N(60)
					for range 1 + rng.IntN(8) {
						index += 1 + rng.Uint64N(2)
						batch = append(batch, uplink.Record{Head: head, Index: index, Appended: int64(index), Payload: []byte("x")})
					}
					appended := s.append(batch)
					waits = append(waits, func() {
						if _, err := appended.wait(); err == nil {
							for _, r := range batch {
								confirmed[name(r.Peer, r.Segment, r.Index)] = true
							}
						}
					})
				case step < 17 && len(waits) > 0:
					i := rng.IntN(len(waits))
					waits[i]()
					waits = slices.Delete(waits, i, i+1)
				case step < 19 && badDisk:
					h.faults.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO, Drop: true})
				case step == 19:
					var disk *vfstest.Disk
					if rng.IntN(2) == 0 {
						disk = h.disk.Kill()
					} else {
						disk = h.disk.Crash(vfstest.Choice{Seed: rng.Uint64()})
					}
					finish()
					h.log.Close()
					h = openHub(t, disk)
					s = newStore(h.wiring())
				}
			}
			finish()
			copies := map[string]int{}
			for _, r := range h.synced(t) {
				copies[name(r.Origin.Peer, r.Segment, r.Index)]++
			}
			for r := range confirmed {
				if copies[r] == 0 || copies[r] > 1 && !badDisk {
					t.Fatalf("%s is stored %d times", r, copies[r])
				}
			}
			if len(confirmed) == 0 && !badDisk {
				t.Fatal("nothing was confirmed")
			}
		})
	}
}

func TestALaterRecordInAKnownPlaceIsNew(t *testing.T) {
	var k known
	for index := range uint64(3) {
		k.add(index+1, 100)
	}
	k = parseKnown(k.String())
	if k.add(2, 100) || !k.add(2, 200) || !k.add(3, 200) || k.add(3, 200) {
		t.Errorf("%+v", k)
	}
}

func TestWhatIsKnownIsBounded(t *testing.T) {
	var k known
	for i := range uint64(5000) {
		k.add(1+i<<35, 0)
	}
	value := k.String()
	k = parseKnown(value)
	if len(value) > wab.MaxProgressBytes || k.add(1+4999<<35, 0) || !k.add(1, 0) {
		t.Errorf("%d bytes, %d spans", len(value), len(k.spans))
	}

	h := openHub(t, vfstest.NewDisk())
	s := newStore(h.wiring())
	var batch []uplink.Record
	for i := range 8 {
		batch = append(batch, uplink.Record{Head: &uplink.Head{Segment: fmt.Sprint(i)}, Index: 1, Payload: []byte("x")})
	}
	must(s.append(batch).wait())
	s.segments.forgetOldest()
	must(s.append(batch).wait())
	if n := len(h.synced(t)); n != 10 {
		t.Errorf("%d records, want the two forgotten ones again", n)
	}
}

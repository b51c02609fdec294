package weidasource

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// through returns copies of an edge's records, as a regional hub with that name forwards them.
func through(peer string, records []uplink.Record) (copied []uplink.Record) {
	head := *records[0].Head
	head.Peer = peer
	head.Via = uplink.Hop("edge", 1) + uplink.Hop(peer, 2)
	for _, r := range records {
		r.Head = &head
		copied = append(copied, r)
	}
	return copied
}

// openSources opens a source for each list of sinks.
func (h *testHub) openSources(sinks ...[]string) (all []*store) {
	var group *Group
	if len(sinks) > 1 {
		group = new(Group)
	}
	for i, names := range sinks {
		hub := h.wiring()
		hub.Name = fmt.Sprint("source-", i)
		hub.Group = group
		hub.Sinks = func(string) []string { return names }
		all = append(all, newStore(hub))
	}
	return all
}

// The first copies come through the first source, and the second ones through the last.
func TestASecondCopyIsDroppedOnlyIfItsSinksHaveTheFirst(t *testing.T) {
	a, b, both := []string{"a"}, []string{"b"}, []string{"a", "b"}
	kinds := map[string][]uplink.Record{
		"with positions":    series(1, 3, 100, "x"),
		"without positions": {{Head: new(uplink.Head), ID: record.ID{1}, Payload: []byte("x")}},
	}
	for name, c := range map[string]struct {
		sources      [][]string
		afterRestart [][]string // if they change
		copies       int
	}{
		"one source":               {sources: [][]string{a}, copies: 1},
		"sources with equal sinks": {sources: [][]string{both, {"b", "a"}}, copies: 1},
		"sources with other sinks": {sources: [][]string{a, b}, copies: 2},
		"the second has more":      {sources: [][]string{a, both}, copies: 2},
		"sinks that become equal":  {sources: [][]string{a, b}, afterRestart: [][]string{both, both}, copies: 2},
		"a source that is added":   {sources: [][]string{a}, afterRestart: [][]string{both, both}, copies: 2},
	} {
		for kind, records := range kinds {
			for _, between := range []string{"nothing", "the sync", "a power cut"} {
				h := openHub(t, vfstest.NewDisk())
				sources := h.openSources(c.sources...)
				first := sources[0].append(through("north", records))
				if between != "nothing" {
					must(first.wait())
				}
				if between == "a power cut" {
					h = openHub(t, h.disk.Crash(vfstest.Choice{Keep: vfstest.KeepNone}))
					if c.afterRestart != nil {
						sources = h.openSources(c.afterRestart...)
					} else {
						sources = h.openSources(c.sources...)
					}
				} else if c.afterRestart != nil {
					continue
				}
				must(sources[len(sources)-1].append(through("south", records)).wait())
				if got, want := len(h.synced(t)), c.copies*len(records); got != want {
					t.Errorf("%s, %s, after %s: %d records, want %d", name, kind, between, got, want)
				}
			}
		}
	}
}

// Clones of a running edge share their positions, and must neither hide nor evict each other's records.
func TestOtherRecordsAtTheSamePositionsAreKeptAndRemembered(t *testing.T) {
	h := openHub(t, vfstest.NewDisk())
	s := newStore(h.wiring())
	for range 2 {
		must(s.append(through("one", series(1, 3, 100, "x"))).wait())
		must(s.append(through("other bytes", series(1, 3, 100, "y"))).wait())
		must(s.append(through("other time", series(1, 3, 101, "x"))).wait())
	}
	if got := len(h.synced(t)); got != 6 {
		t.Errorf("%d records, want 6", got)
	}
}

func TestASecondCopyIsNotConfirmedIfTheFirstFails(t *testing.T) {
	h := openHub(t, vfstest.NewDisk())
	sources := h.openSources([]string{"a"}, []string{"a"})
	h.faults.Add(vfstest.Fault{
		Kinds: vfstest.SyncData, Name: "shard_00/seg_*", Err: syscall.EIO, Drop: true, Sticky: true,
	})
	first := sources[0].append(through("north", series(1, 3, 100, "x")))
	second := sources[1].append(through("south", series(1, 3, 100, "x")))
	for _, a := range []*appending{second, first} {
		if _, err := a.wait(); err == nil {
			t.Error("records were confirmed without a sync")
		}
	}
}

func TestAMessageThatVersion130NamedByItsPeerIsRecognized(t *testing.T) {
	h := openHub(t, vfstest.NewDisk())
	s := newStore(h.wiring())
	message := through("north", []uplink.Record{{Head: new(uplink.Head), ID: record.ID{1}, Payload: []byte("x")}})
	key := record.ComputeID("north "+string(message[0].ID[:]), 0, message[0].Payload)
	named := wab.Numbering{Writer: wab.NewWriter("source.weida  ids", string(key[:])), First: 1}
	stored := append(new(uplink.Envelopes).Append(nil, &message[0]), message[0].Payload...)
	receipt := must(s.plain.log.AppendNumbered(named, 0, record.Durable, stored))
	must(0, receipt.Wait())
	must(s.append(message).wait())
	if got := len(h.synced(t)); got != 1 {
		t.Errorf("%d records, want 1", got)
	}
}

// Overlapping batches arrive from three peers through two sources, and wait for their sync together, through kills
// and power cuts.
func TestEveryRouteTogetherStoresEachRecordOnce(t *testing.T) {
	sinks := [][]string{{"file"}, {"file"}}
	for seed := range uint64(testtier.Size(20, 200)) {
		rng := rand.New(rand.NewPCG(seed, 2))
		h := openHub(t, vfstest.NewDisk())
		sources := h.openSources(sinks...)
		confirmed := map[uint64]bool{}
		var waits []func()
		finish := func() {
			for _, wait := range waits {
				wait()
			}
			waits = nil
		}
		for range 60 {
			switch step := rng.IntN(12); step {
			case 0:
				disk := h.disk.Crash(vfstest.Choice{Seed: rng.Uint64()})
				finish()
				h.log.Close()
				h = openHub(t, disk)
				sources = h.openSources(sinks...)
			case 1, 2, 3:
				finish()
			default:
				from := pageRecords - 50 + rng.Uint64N(100)
				batch := through(fmt.Sprint("hub-", rng.IntN(3)), series(from, from+1+rng.Uint64N(10), 100, "x"))
				appended := sources[rng.IntN(2)].append(batch)
				waits = append(waits, func() {
					_, err := appended.wait()
					for _, r := range batch {
						confirmed[r.Index] = confirmed[r.Index] || err == nil
					}
				})
			}
		}
		finish()
		copies := map[uint64]int{}
		for _, r := range h.synced(t) {
			copies[r.Index]++
		}
		for index, isConfirmed := range confirmed {
			if copies[index] > 1 || isConfirmed && copies[index] == 0 {
				t.Fatalf("seed %d: record %d is stored %d times", seed, index, copies[index])
			}
		}
		if len(copies) == 0 {
			t.Fatalf("seed %d: nothing was stored", seed)
		}
	}
}

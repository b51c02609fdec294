package weidasource

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// Batches overlap, arrive in any order and wait for their sync together, through kills, power cuts and, in every
// other history, failing syncs. In every third, edges are restored from snapshots and use their positions again.
func TestResendsAreStoredOnceAndConfirmsHold(t *testing.T) {
	heads := []*uplink.Head{{Segment: "a"}, {Segment: "b"}, {Segment: "a", Origin: record.Origin{Peer: "other"}}}
	name := func(peer, segment string, index uint64, payload []byte) string {
		return fmt.Sprint(peer, "/", segment, "/", index, payload)
	}
	for seed := range uint64(testtier.Size(60, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng, badDisk := rand.New(rand.NewPCG(seed, 1)), seed%2 == 1
			h := openHub(t, vfstest.NewDisk())
			s, confirmed := newStore(h.wiring()), map[string]bool{}
			payload, restores := []byte("x"), seed%3 == 2
			var waits []func()
			finish := func() {
				for _, wait := range waits {
					wait()
				}
				waits = nil
			}
			for range 80 {
				switch step := rng.IntN(20); {
				case step == 0 && restores:
					finish()
					payload = []byte{payload[0] + 1}
				case step < 10:
					var batch []uplink.Record
					head, index := heads[rng.IntN(3)], pageRecords-30+rng.Uint64N(60)
					for range 1 + rng.IntN(8) {
						index += 1 + rng.Uint64N(2)
						batch = append(batch, uplink.Record{Head: head, Index: index, Appended: int64(index), Payload: payload})
					}
					appended := s.append(batch)
					waits = append(waits, func() {
						if _, err := appended.wait(); err == nil {
							for _, r := range batch {
								confirmed[name(r.Peer, r.Segment, r.Index, r.Payload)] = true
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
				copies[name(r.Origin.Peer, r.Segment, r.Index, r.Payload)]++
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

// series returns the records of one segment with the indexes from to end, exclusive.
func series(from, end uint64, appended int64, payload string) (records []uplink.Record) {
	head := &uplink.Head{Segment: "s"}
	for index := from; index < end; index++ {
		records = append(records, uplink.Record{Head: head, Index: index, Appended: appended, Payload: []byte(payload)})
	}
	return records
}

func TestOnlyAnEqualRecordIsDropped(t *testing.T) {
	for name, c := range map[string]struct {
		appended int64
		payload  string
		want     int
	}{
		"a resend":               {100, "old", 4},
		"other bytes, later":     {200, "new", 6},
		"other bytes, earlier":   {50, "new", 6},
		"other bytes, same time": {100, "new", 6},
		"same bytes, earlier":    {50, "old", 6},
	} {
		for _, before := range []string{"nothing", "the sync", "a restart"} {
			h := openHub(t, vfstest.NewDisk())
			s := newStore(h.wiring())
			first := s.append(series(1, 5, 100, "old"))
			if before != "nothing" {
				must(first.wait())
			}
			if before == "a restart" {
				h = openHub(t, h.disk.Kill())
				s = newStore(h.wiring())
			}
			restored := append(series(1, 3, 100, "old"), series(3, 5, c.appended, c.payload)...)
			must(s.append(restored).wait())
			must(s.append(restored).wait())
			if got := len(h.synced(t)); got != c.want {
				t.Errorf("%s, after %s: %d records, want %d", name, before, got, c.want)
			}
		}
	}
}

func TestALongResendInOtherBatchesIsDroppedAfterAPowerCut(t *testing.T) {
	records := series(1, 3*syncEvery*5, 100, "x")
	h := openHub(t, vfstest.NewDisk())
	s := newStore(h.wiring())
	for batch := range slices.Chunk(records, 6) {
		must(s.append(batch).wait())
	}
	if writers := len(h.wiring().Log.Progress(s.known.owner)); writers > syncEvery+1 {
		t.Errorf("the log has %d writers", writers)
	}
	h = openHub(t, h.disk.Crash(vfstest.Choice{Keep: vfstest.KeepNone}))
	s = newStore(h.wiring())
	for batch := range slices.Chunk(records[1:], 1000) {
		must(s.append(batch).wait())
	}
	if got := len(h.synced(t)); got != len(records) {
		t.Errorf("%d records, want %d", got, len(records))
	}
}

func TestRecordsAreStoredWhileTheDigestFileFails(t *testing.T) {
	h := openHub(t, vfstest.NewDisk())
	h.faults.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Name: "source-weida-*", Err: syscall.ENOSPC, Sticky: true})
	s := newStore(h.wiring())
	must(s.append(series(1, 3, 100, "x")).wait())
	must(s.append(series(3, 5, 100, "x")).wait())
	if got := len(h.synced(t)); got != 4 || strings.Count(h.said.String(), "digest file") != 1 {
		t.Errorf("%d records; the hub said %s", got, &h.said)
	}
}

func TestTheDigestFileIsBoundedAndKeepsAQuietEdge(t *testing.T) {
	dir := must(vfs.OpenShared(t.TempDir()))
	defer dir.Close()
	f := openDigestFile(dir, "weida")
	of := func(peer, n uint64) digests { return digests{pageID{peer, n}, []entry{{7, n + 1}}} }
	must(0, f.add(of(1, 0)))
	const busyPages = maxPages + maxPages/8
	for n := range uint64(busyPages) {
		must(0, f.add(of(2, n)))
	}
	must(0, f.close())
	f = openDigestFile(dir, "weida")
	defer f.close()
	has := func(d digests) bool { return must(f.read(d.page)).has(d.entries[0]) }
	if !has(of(1, 0)) || has(of(2, 0)) || !has(of(2, busyPages/2)) || !has(of(2, busyPages-1)) {
		t.Error("the wrong pages were evicted")
	}
	if size := must(f.file.Size()); size != maxPages*pageBytes {
		t.Errorf("the file has %d bytes", size)
	}
}

package wab_test

import (
	"errors"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// removeAll removes the files and directories that match pattern.
func removeAll(t *testing.T, disk *vfstest.Disk, pattern string) {
	t.Helper()
	names := disk.Names()
	for i := len(names) - 1; i >= 0; i-- { // children before their directory
		match, err := path.Match(pattern, names[i])
		if match {
			err = disk.Remove(names[i])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Whatever is deleted under a running log, no record is acked into an unlinked file, appends resume
// automatically, and the active segment's acked records survive a restart.
func TestRemovedFilesLoseNoAckedRecord(t *testing.T) {
	for name, patterns := range map[string][]string{
		"the active segment": {"shard_00/seg_00000001-*"},
		"the next segment":   {"shard_00/seg_00000002-*"},
		"all segments":       {"shard_00/seg_*"},
		"the cursor":         {"shard_00/cursor"},
		"the lock":           {"LOCK"},
		"the shard":          {"shard_00/*", "shard_00"},
		"everything":         {"*/*", "*"},
	} {
		for _, tier := range []record.Durability{record.Durable, record.Buffered} {
			t.Run(name+"/"+tier.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk, l := vfstest.NewDisk(), NewLedger()
					log := open(t, disk)
					s := log.Shards()[0]
					mustPush(t, l, s, record.Durable, 100, 100, 100)
					synctest.Wait()
					for _, p := range patterns {
						removeAll(t, disk, p)
					}
					for range 3 {
						if err := l.Push(s, tier, l.Payload(100)); err != nil && !errors.Is(err, wab.ErrRemoved) {
							t.Errorf("push: got %v, want ErrRemoved", err)
						}
						advance(10 * time.Second)
					}
					mustPush(t, l, s, record.Durable, 100)
					advance(time.Minute)
					if st := s.Stats(); len(st.Faults) > 0 || !st.Accepting {
						t.Errorf("accepting %v, faults %v, want none", st.Accepting, st.Faults)
					}
					image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
					closeLog(t, log)
					for what, disk := range map[string]*vfstest.Disk{"restart": disk, "power cut": image} {
						if out := reopen(t, disk, l); out.missing > 0 || out.lost > 0 {
							t.Errorf("%s: %d acked records are missing, %d counted as lost", what, out.missing,
								out.lost)
						}
					}
				})
			})
		}
	}
}

// If the active segment is deleted while the log is idle, its acked records still survive a
// restart.
func TestRemovedWhileIdle(t *testing.T) {
	for name, next := range map[string]func(t *testing.T, s *wab.Shard){
		"closed immediately": func(*testing.T, *wab.Shard) {},
		"sealed":             func(t *testing.T, s *wab.Shard) { mustSeal(t, s) },
		"sealed, and time passes": func(t *testing.T, s *wab.Shard) {
			mustSeal(t, s)
			advance(time.Minute)
		},
		"time passes": func(*testing.T, *wab.Shard) { advance(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, l := vfstest.NewDisk(), NewLedger()
				log := open(t, disk)
				s := log.Shards()[0]
				mustPush(t, l, s, record.Durable, 100, 100, 100)
				advance(time.Second)
				removeAll(t, disk, "shard_00/seg_*")
				next(t, s)
				killed := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
				if err := log.Close(); err != nil {
					t.Logf("close: %v", err)
				}
				if out := reopen(t, disk, l); out.missing > 0 || out.lost > 0 {
					t.Errorf("restart: %d acked records are missing, %d counted as lost", out.missing, out.lost)
				}
				if !strings.Contains(name, "time passes") {
					return // the log has not had time to notice
				}
				if out := reopen(t, killed, l); out.missing > 0 || out.lost > 0 {
					t.Errorf("power cut: %d acked records are missing, %d counted as lost", out.missing, out.lost)
				}
			})
		})
	}
}

func mustSeal(t *testing.T, s *wab.Shard) {
	t.Helper()
	if err := s.Seal(); err != nil {
		t.Error(err)
	}
}

// The records of a deleted sealed segment are lost, and counted exactly.
func TestRemovedBacklogSegmentsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, l := sealedLog(t, 3)
		log := open(t, disk)
		s := log.Shards()[0]
		advance(time.Second)
		if err := disk.Remove(segments(t, disk)[1]); err != nil {
			t.Fatal(err)
		}
		if read := drain(t, l, s); len(read) != 20 {
			t.Errorf("got %d records, want the 20 of the other segments", len(read))
		}
		if st := s.Stats(); st.Lost != 10 {
			t.Errorf("%d records are counted as lost, want 10", st.Lost)
		}
		closeLog(t, log)
	})
}

// A second Open fails without changing anything, even if the lock file was deleted.
func TestSecondOpenIsRefusedWithoutLockFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, l := vfstest.NewDisk(), NewLedger()
		log := open(t, disk)
		mustPush(t, l, log.Shards()[0], record.Durable, 100)
		if err := disk.Remove("LOCK"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // wait until the next segment is prepared
		before := strings.Join(disk.Names(), " ")
		opts := crashOptions()
		opts.FS = disk
		if _, err := wab.Open("", opts); !errors.Is(err, vfs.ErrLocked) {
			t.Errorf("Open: got %v, want ErrLocked", err)
		}
		if after := strings.Join(disk.Names(), " "); after != before {
			t.Errorf("the directory was changed from %s to %s", before, after)
		}
		closeLog(t, log)
	})
}

// Copies of a data directory never share new record ids, even with the same segment numbers and
// payloads.
func TestClonesNeverShareAnID(t *testing.T) {
	golden, l := sealedLog(t, 2)
	golden = activeLog(t, golden, l, 2)
	ids, backlog := map[record.ID]int{}, 0
	const clones = 5
	for range clones {
		disk := golden.Clone()
		for range 2 { // the second time, the clone already has a run of its own
			log := open(t, disk)
			ticket, err := log.Shards()[0].Append(record.Durable, []byte("same"), []byte("same"))
			if err == nil {
				err = ticket.Wait()
			}
			if err != nil {
				t.Fatal(err)
			}
			closeLog(t, log)
		}
		read, _, err := Reopen(disk, crashOptions())
		if err != nil {
			t.Fatal(err)
		}
		backlog = len(read) - 4
		for _, r := range read {
			ids[r.ID]++
		}
	}
	if want := backlog + 4*clones; len(ids) != want {
		t.Errorf("got %d ids, want %d: the shared backlog plus one per new record", len(ids), want)
	}
}

// Each start skips a segment number, which must not look like a further segment that is missing.
func TestSegmentsRemovedWhileStoppedAreCountedExactlyIfThatCanBeKnown(t *testing.T) {
	for name, c := range map[string]struct {
		runs         []int // the number of segments that each run writes
		removed      []int
		wantsAtLeast bool
	}{
		"one within a run":                  {runs: []int{3}, removed: []int{1}},
		"the first of an earlier run":       {runs: []int{1, 1, 1}, removed: []int{1}},
		"the first of the last run":         {runs: []int{1, 2}, removed: []int{1}},
		"the only one of the last run":      {runs: []int{2, 1}, removed: []int{2}},
		"the first after idle runs":         {runs: []int{1, 0, 0, 2}, removed: []int{1}},
		"two within a run":                  {runs: []int{4}, removed: []int{1, 2}, wantsAtLeast: true},
		"the first two of the last run":     {runs: []int{1, 3}, removed: []int{1, 2}, wantsAtLeast: true},
		"the first two of an earlier run":   {runs: []int{1, 2, 1}, removed: []int{1, 2}, wantsAtLeast: true},
		"one on each side of a start":       {runs: []int{2, 2}, removed: []int{1, 2}, wantsAtLeast: true},
		"the only ones of two earlier runs": {runs: []int{1, 1, 1, 1}, removed: []int{1, 2}, wantsAtLeast: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, l := vfstest.NewDisk(), NewLedger()
				for _, count := range c.runs {
					log := open(t, disk)
					for range count {
						mustPush(t, l, log.Shards()[0], record.Durable, 100, 100, 100)
						mustSeal(t, log.Shards()[0])
					}
					synctest.Wait() // the next segment is prepared
					closeLog(t, log)
				}
				isOther := func(name string) bool { return !strings.HasSuffix(name, ".sealed") }
				sealed := slices.DeleteFunc(disk.Names(), isOther)
				for _, i := range c.removed {
					removeAll(t, disk, sealed[i])
				}
				closeLog(t, open(t, disk))

				reports, err := quarantine.List(disk)
				if err != nil {
					t.Fatal(err)
				}
				var lost []int64
				for _, report := range reports {
					lost = append(lost, report.Lost)
				}
				slices.Sort(lost)
				want := []int64{3}
				if c.wantsAtLeast {
					want = []int64{-1, 3}
				}
				if !slices.Equal(lost, want) {
					t.Errorf("the reports count %v, want %v:%s", lost, want, reportTexts(t, disk))
				}
			})
		})
	}
}

package retained_test

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

const segmentBytes = 100

// storeRig is a store with two shards on a simulated disk. Its period and its clock start at 1000 ns.
type storeRig struct {
	*testing.T
	*retained.Store
	disk   *vfstest.Disk
	faults *vfstest.Injector
	now    int64
	lost   []string
}

func withStore(t *testing.T, test func(r *storeRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &storeRig{T: t, disk: vfstest.NewDisk(), now: 1000}
		r.must(vfs.MkdirDurable(r.disk, segfile.ShardDir(0)))
		r.must(vfs.MkdirDurable(r.disk, segfile.ShardDir(1)))
		r.cutPower()
		test(r)
	})
}

func (r *storeRig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// cutPower opens a new store on what is durable.
func (r *storeRig) cutPower() {
	r.disk = r.disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
	r.reopen()
}

// reopen opens a new store on the disk as it is, as after a kill.
func (r *storeRig) reopen() {
	r.faults = vfstest.NewInjector(r.disk)
	r.Store = retained.NewStore(r.faults, func() time.Time { return time.Unix(0, r.now) })
	r.Lost = func(s retained.Segment, missing bool) { r.lost = append(r.lost, fmt.Sprint(s.Number, missing)) }
	r.SetPeriod(1000)
	for shard := range 2 {
		entries, err := r.disk.ReadDir(segfile.ShardDir(shard))
		r.must(err)
		r.Load(shard, entries)
		r.Begin(shard, 0)
	}
}

// keep retains a segment with these append times.
func (r *storeRig) keep(shard int, number uint64, first, last int64) retained.Segment {
	r.Helper()
	s := retained.Segment{Shard: shard, Number: number, Run: 7, Size: segmentBytes, First: first, Last: last}
	r.must(vfs.WriteFile(r.disk, s.Address(), func(f vfs.File) error {
		_, err := f.WriteAt(make([]byte, segmentBytes), 0)
		return err
	}))
	r.Announce(shard, number)
	if kept, err := r.Keep(s.Address(), s); !kept || err != nil {
		r.Fatalf("segment %d is not kept: %v", number, err)
	}
	return s
}

func (r *storeRig) keepThree() {
	r.keep(0, 1, 100, 200)
	r.keep(0, 2, 300, 400)
	r.keep(0, 3, 500, 600)
}

func (r *storeRig) list() []retained.Shard {
	shards, err := retained.List(r.disk)
	r.must(err)
	return shards
}

// want checks the segments on the disk, and the summary.
func (r *storeRig) want(horizon int64, numbers ...uint64) {
	r.Helper()
	var got []uint64
	summary := retained.Summary{Horizon: horizon, Bytes: int64(len(numbers)) * segmentBytes}
	for _, shard := range r.list() {
		for _, s := range shard.Segments {
			got = append(got, s.Number)
			if summary.Oldest == 0 || s.First < summary.Oldest {
				summary.Oldest = s.First
			}
		}
	}
	if !slices.Equal(got, numbers) || r.Summary() != summary {
		r.Fatalf("got the segments %v and %+v, want %v and %+v", got, r.Summary(), numbers, summary)
	}
}

func (r *storeRig) wantLost(reports ...string) {
	r.Helper()
	if !slices.Equal(r.lost, reports) {
		r.Fatalf("got the losses %q, want %q", r.lost, reports)
	}
}

func TestEraseDurablyDeletesEachSegmentWithAnEarlierRecord(t *testing.T) {
	for _, c := range []struct {
		until   time.Time
		horizon int64
		left    []uint64
	}{
		{time.Unix(0, 100), 0, []uint64{1, 2, 3, 9}},
		{time.Unix(0, 300), 200, []uint64{2, 3, 9}},
		{time.Unix(0, 301), 400, []uint64{3, 9}},
		{time.Time{}, 600, []uint64{9}},
	} {
		withStore(t, func(r *storeRig) {
			r.keepThree()
			r.keep(1, 9, 150, 160)
			r.must(r.Erase(0, c.until))
			r.want(c.horizon, c.left...)
			r.cutPower()
			r.want(c.horizon, c.left...)
			r.wantLost()
		})
	}
}

func TestEraseFindsRecordsFromAClockThatWasSetBack(t *testing.T) {
	withStore(t, func(r *storeRig) {
		r.keep(0, 1, 500, 600)
		r.keep(0, 2, 700, 100)
		r.keep(0, 3, 300, 400)
		r.must(r.Erase(0, time.Unix(0, 200)))
		r.want(700, 3)
	})
}

func TestEraseFailsUntilTheDiskHasDeleted(t *testing.T) {
	for _, kind := range []vfstest.Kind{vfstest.Remove, vfstest.SyncDir} {
		withStore(t, func(r *storeRig) {
			r.keepThree()
			r.faults.Add(vfstest.Fault{Kinds: kind, Sticky: true, Err: syscall.EIO})
			if err := r.Erase(0, time.Time{}); !errors.Is(err, syscall.EIO) {
				r.Fatalf("%v fails, and Erase returns %v", kind, err)
			}
			r.faults.Clear()
			r.must(r.Erase(0, time.Time{}))
			r.cutPower()
			r.want(600)
		})
	}
}

func TestASegmentExpiresOnePeriodAfterItsLastRecord(t *testing.T) {
	withStore(t, func(r *storeRig) {
		r.keepThree()
		r.now = 1399
		r.must(r.Expire(0))
		r.want(200, 2, 3)
		r.now = 1400
		r.must(r.Expire(0))
		r.want(400, 3)
		r.SetPeriod(0)
		r.must(r.Expire(0))
		if shard := r.list()[0]; len(shard.Segments) > 0 || shard.Horizon.Exists() {
			r.Errorf("with retention off, %+v is left", shard)
		}
		r.wantLost()
	})
}

func TestASegmentFromTheFutureExpiresByTheMonotonicClock(t *testing.T) {
	withStore(t, func(r *storeRig) {
		r.keep(0, 1, 8000, 9000)
		<-time.After(r.Period())
		r.must(r.Expire(0))
		r.want(r.now)
	})
}

func TestSpaceIsTakenFromTheOldestSegmentsOfAnyShard(t *testing.T) {
	withStore(t, func(r *storeRig) {
		r.keepThree()
		r.keep(1, 9, 250, 260)
		r.now = 1200 // the first segment is due anyway
		r.Trim(2 * segmentBytes)
		r.want(260, 2, 3)
		r.wantLost("9 false")
		r.Free(1)
		r.want(400, 3)
		if !r.Free(5*segmentBytes) || r.Free(1) {
			r.Error("Free does not say whether it had anything to delete")
		}
		r.want(600)
	})
}

// A gap would blame a cleanup job, and fail a replay of all that is retained.
func TestAKillDuringADeletionLeavesNoGap(t *testing.T) {
	for killedAt := 1; killedAt <= 3; killedAt++ {
		withStore(t, func(r *storeRig) {
			r.keepThree()
			r.faults.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: killedAt, Sticky: true, Err: vfstest.ErrCrashed})
			r.Free(1)
			r.reopen()
			if shard := r.list()[0]; shard.Segments[0].Number > shard.Horizon.Oldest {
				r.Errorf("a kill at operation %d leaves %+v", killedAt, shard)
			}
			r.Trim(2 * segmentBytes)
			r.want(200, 2, 3)
		})
	}
}

// An interrupted rename can leave the horizon under two names, and the start discards the one that it reads first.
func TestTheHorizonOutlivesTheDeletionOfItsSecondName(t *testing.T) {
	withStore(t, func(r *storeRig) {
		r.keepThree()
		ahead := segfile.Name{Number: 2}.Stem() + ".retained1-horizon-2-3-200" + segfile.TempSuffix
		r.must(vfs.WriteFile(r.disk, segfile.ShardDir(0)+"/"+ahead, func(vfs.File) error { return nil }))
		entries, err := r.disk.ReadDir(segfile.ShardDir(0))
		r.must(err)
		slices.SortFunc(entries, func(a, b vfs.Entry) int { return strings.Compare(b.Name, a.Name) })
		r.Store = retained.NewStore(r.disk, func() time.Time { return time.Unix(0, r.now) })
		r.Load(0, entries)
		r.must(r.disk.Remove(segfile.ShardDir(0) + "/" + ahead)) // as by a deletion that reports an error
		r.Free(1)
		if got := r.list()[0].Horizon; got.Oldest != 2 || got.Time != 200 {
			r.Errorf("the horizon is %+v", got)
		}
	})
}

func TestAFileThatAnotherProgramDeletedMovesTheHorizon(t *testing.T) {
	// The missing records end before the next segment, or else before now.
	for i, horizon := range []int64{300, 500, 1000} {
		withStore(t, func(r *storeRig) {
			r.keepThree()
			r.faults.Add(vfstest.Fault{Kinds: vfstest.ReadDir, Err: syscall.EIO})
			r.Verify(0)
			r.Verify(0)
			r.want(0, 1, 2, 3)

			r.must(r.disk.Remove(r.list()[0].Segments[i].Path))
			r.Verify(0)
			r.now++
			r.Verify(0)
			left := slices.Delete([]uint64{1, 2, 3}, i, i+1)
			r.want(horizon, left...)
			r.wantLost(fmt.Sprint(i+1, true))

			r.keep(0, 4, 700, 800)
			r.want(min(horizon, 700), append(left, 4)...)
		})
	}
}

func TestADeletedHorizonIsRestored(t *testing.T) {
	withStore(t, func(r *storeRig) {
		r.keepThree()
		want := r.list()[0].Horizon
		r.must(r.disk.Remove("shard_00/seg_00000001-0000000000000000.retained1-horizon-2-3-0" + segfile.TempSuffix))
		r.Verify(0)
		r.must(r.Expire(0))
		if got := r.list()[0].Horizon; got != want {
			r.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestASegmentThatWasOnlyAnnouncedIsAGapAfterAPowerCut(t *testing.T) {
	withStore(t, func(r *storeRig) {
		r.keep(0, 1, 100, 200)
		r.Announce(0, 2)
		r.cutPower()
		r.keep(0, 3, 500, 600)
		r.want(500, 1, 3)
	})
}

func TestAReaderFindsARetainedSegmentUnderItsOldName(t *testing.T) {
	withStore(t, func(r *storeRig) {
		s := r.keep(0, 1, 100, 200)
		file, err := retained.FollowRenames(r.disk).OpenRead(s.Address())
		r.must(err)
		r.must(file.Close())
		s.Run++
		if _, err := retained.FollowRenames(r.disk).OpenRead(s.Address()); !errors.Is(err, fs.ErrNotExist) {
			r.Errorf("the segment of another run: got %v", err)
		}
	})
}

package wab_test

import (
	"path"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

func openRetaining(t *testing.T, fsys vfs.FS, change func(*wab.Options)) *wab.Log {
	t.Helper()
	opts := wab.Options{FS: fsys, SegmentBytes: 64 << 10, MaxBytes: 64 << 20, MinFreeBytes: -1, Retention: time.Hour}
	if change != nil {
		change(&opts)
	}
	log, err := wab.Open("", opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	synctest.Wait()
	return log
}

// passSegments fills and confirms n segments. The last one stays active.
func passSegments(t *testing.T, s *wab.Shard, n int) {
	t.Helper()
	l := NewLedger()
	for range n {
		mustPush(t, l, s, record.Durable, 60<<10)
		drain(t, l, s)
		advance(time.Second)
	}
}

func retainedNumbers(t *testing.T, disk *vfstest.Disk, shard int) (numbers []uint64) {
	t.Helper()
	for _, file := range files(t, disk, segfile.ShardDir(shard), ".tmp") {
		if retained.IsSegment(path.Base(file)) {
			name, _ := segfile.ParseName(path.Base(file))
			numbers = append(numbers, name.Number)
		}
	}
	slices.Sort(numbers)
	return numbers
}

func wantRetained(t *testing.T, disk *vfstest.Disk, want ...uint64) {
	t.Helper()
	if got := retainedNumbers(t, disk, 0); !slices.Equal(got, want) {
		t.Fatalf("segments %v are retained, want %v: %v", got, want, disk.Names())
	}
}

func TestRetainedSegmentsSurviveARestartAndStayOutOfTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, began := vfstest.NewDisk(), time.Now()
		log := openRetaining(t, disk, nil)
		passSegments(t, log.Shards()[0], 3)
		closeLog(t, log)
		if err := disk.Remove("shard_00/cursor"); err != nil {
			t.Fatal(err)
		}
		log = openRetaining(t, disk, nil)
		wantRetained(t, disk, 1, 2, 3)
		if st := log.Shards()[0].Stats(); st.BacklogRecords > 0 || st.Ignored > 0 || log.UsedBytes() > 0 {
			t.Errorf("%d bytes are used: %+v", log.UsedBytes(), st)
		}
		if bytes, since := log.Retained(); bytes < 180<<10 || !since.Equal(began) {
			t.Errorf("%d bytes are retained since %v, want 3 segments since %v", bytes, since, began)
		}
		log.SetRetention(0)
		synctest.Wait()
		if left := files(t, disk, "shard_00", ".tmp"); len(left) > 0 {
			t.Errorf("%v are left with retention off", left)
		}
	})
}

func TestRetentionExpiresOnAnIdleLogWithoutOtherWrites(t *testing.T) {
	for name, clockError := range map[string]time.Duration{"right clock": 0, "clock was ahead": 1000 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfstest.NewDisk()
				inj := vfstest.NewInjector(disk)
				var ahead atomic.Int64
				ahead.Store(int64(clockError))
				log := openRetaining(t, inj, func(o *wab.Options) {
					o.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
				})
				passSegments(t, log.Shards()[0], 2)
				ahead.Store(0)
				passSegments(t, log.Shards()[0], 1)
				wantQuiet := func(d time.Duration) {
					inj.Record(vfstest.Mutating)
					before := len(inj.Log())
					advance(d)
					if ops := inj.Log()[before:]; len(ops) > 0 {
						t.Errorf("the idle log did %v", ops)
					}
				}
				wantQuiet(59 * time.Minute)
				wantRetained(t, disk, 1, 2)
				advance(2 * time.Minute)
				wantRetained(t, disk)
				if used := log.UsedBytes(); used > 0 {
					t.Errorf("the active segment still has %d bytes", used)
				}
				wantQuiet(2 * time.Hour)
				passSegments(t, log.Shards()[0], 1)
				if _, since := log.Retained(); since.IsZero() || since.After(time.Now()) {
					t.Errorf("records are retained since %v", since)
				}
			})
		})
	}
}

// quotaFS hides how little space is left.
type quotaFS struct{ vfs.FS }

func (quotaFS) Space() (free, total int64, err error) { return 1 << 40, 1 << 40, nil }

func TestRetentionTakesNoSpaceFromABacklog(t *testing.T) {
	const space = 1 << 20
	for name, limit := range map[string]func(*wab.Options, *vfstest.Disk){
		"max_bytes": func(o *wab.Options, _ *vfstest.Disk) { o.MaxBytes = space },
		"full disk": func(_ *wab.Options, d *vfstest.Disk) { d.SetFree(space) },
		"min_free_bytes": func(o *wab.Options, d *vfstest.Disk) {
			o.MinFreeBytes = space
			d.SetFree(2 * space)
		},
		"quota": func(o *wab.Options, d *vfstest.Disk) {
			o.FS = quotaFS{d}
			d.SetFree(space)
		},
	} {
		t.Run(name, func(t *testing.T) {
			capacity := func(period time.Duration) (records int) {
				synctest.Test(t, func(t *testing.T) {
					disk, l := vfstest.NewDisk(), NewLedger()
					log := openRetaining(t, disk, func(o *wab.Options) {
						o.Retention = period
						limit(o, disk)
					})
					s := log.Shards()[0]
					passSegments(t, s, 40)
					kept := retainedNumbers(t, disk, 0)
					if period > 0 && (len(kept) < 8 || len(kept) > 15 || kept[0] != uint64(40-len(kept))) {
						t.Errorf("segments %v are retained, want the newest that fit", kept)
					}
					for l.Push(s, record.Durable, l.Payload(60<<10)) == nil {
						records++
						advance(time.Second)
					}
				})
				return records
			}
			if with, without := capacity(time.Hour), capacity(0); with < without || without < 10 {
				t.Errorf("the backlog holds %d records with retention, and %d without", with, without)
			}
		})
	}
}

func TestRetentionGivesWayToOtherProgramsOldestFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		log := openRetaining(t, disk, func(o *wab.Options) {
			o.Shards = 2
			o.MinFreeBytes = 128 << 10
		})
		passSegments(t, log.Shards()[1], 10)
		passSegments(t, log.Shards()[0], 3)
		disk.SetFree(0)
		for range 100 {
			advance(100 * time.Millisecond)
			if log.LowSpace() {
				t.Fatal("appends are refused")
			}
		}
		wantRetained(t, disk, 1, 2)
		if free, _, _ := disk.Space(); free < 256<<10 || len(retainedNumbers(t, disk, 1)) == 0 {
			t.Errorf("%d bytes are free: %v", free, disk.Names())
		}
	})
}

func TestRetentionGivesWayToTheCursor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		inj := vfstest.NewInjector(disk)
		s := openRetaining(t, inj, nil).Shards()[0]
		passSegments(t, s, 3)
		inj.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Name: "shard_00/cursor", Err: syscall.ENOSPC})
		passSegments(t, s, 1)
		wantRetained(t, disk, 2, 3)
	})
}

func TestCrashAtEveryOperationWithRetention(t *testing.T) {
	defer func(before time.Duration) { *retention = before }(*retention)
	*retention = time.Hour
	TestCrashAtEveryOperation(t)
}

func TestRemovedRetainedFilesAreNoticed(t *testing.T) {
	for name, c := range map[string]struct {
		files    []int // indexes among the four files: the horizon and segments 1 to 3
		segments int64
	}{
		"the horizon": {[]int{0}, 0},
		"the middle":  {[]int{2}, 1},
		"the newest":  {[]int{3}, 1},
		"all":         {[]int{0, 1, 2, 3}, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfstest.NewDisk()
			var missing atomic.Int64
			log := openRetaining(t, disk, func(o *wab.Options) {
				o.Observer.RetainedLost = func(_ int, _ string, bytes int64, isMissing bool) {
					if isMissing {
						missing.Add(bytes)
					}
				}
			})
			passSegments(t, log.Shards()[0], 4)
			bytesBefore, sinceBefore := log.Retained()
			all := slices.Sorted(slices.Values(files(t, disk, segfile.ShardDir(0), ".tmp")))
			for _, i := range c.files {
				if err := disk.Remove(all[i]); err != nil {
					t.Fatal(err)
				}
			}
			advance(10 * time.Second)
			lost := c.segments * bytesBefore / 3
			bytes, since := log.Retained()
			if bytes != bytesBefore-lost || missing.Load() != lost || since.After(sinceBefore) != (lost > 0) {
				t.Errorf("%s: %d of %d bytes since %v, and %d are missing", name, bytes, bytesBefore, since, missing.Load())
			}
			if shards, err := retained.List(disk); err != nil || !shards[0].Horizon.Exists() {
				t.Errorf("%s: there is no horizon: %v", name, err)
			}
			closeLog(t, log)
			log = openRetaining(t, disk, nil)
			if _, since := log.Retained(); since.After(sinceBefore) != (lost > 0) {
				t.Errorf("%s: after a restart, the log claims every record since %v", name, since)
			}
		})
	}
}

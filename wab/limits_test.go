package wab_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

const limitTestRecord = 8 << 10

// appendUpTo appends at most n records, and returns how many were stored.
func appendUpTo(s *wab.Shard, n int) (int, error) {
	for i := range n {
		ticket, err := s.Append(record.Durable, make([]byte, limitTestRecord))
		if err == nil {
			err = ticket.Wait()
		}
		if err != nil {
			return i, err
		}
	}
	return n, nil
}

// After a change of MaxBytes, the log keeps its records, and then holds about as much as the new limit.
func TestSetLimits(t *testing.T) {
	for name, c := range map[string]struct {
		from, to int64
		before   int // records
	}{
		"raised when full":                    {1 << 20, 2 << 20, 1000},
		"lowered when full":                   {2 << 20, 1 << 20, 1000},
		"lowered below an empty segment":      {16 << 20, 1 << 20, 0},
		"lowered below the active segment":    {16 << 20, 1 << 20, 3},
		"lowered below what that segment has": {16 << 20, 1 << 20, 200},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), MaxBytes: c.from})
				if err != nil {
					t.Fatal(err)
				}
				defer closeLog(t, log)
				s := log.Shards()[0]
				advance(time.Second)
				stored, _ := appendUpTo(s, c.before)
				advance(time.Second)
				if err := log.SetLimits(c.to, 0); err != nil {
					t.Fatal(err)
				}
				more, err := appendUpTo(s, 1)
				if hasRoom := int64(stored)*limitTestRecord < c.to; hasRoom != (err == nil) {
					t.Errorf("with %d records, the next append returns %v", stored, err)
				}
				r := s.NewReader(wab.Position{})
				got, err := r.Next(nil, 1<<20, 1<<30, wab.Position{})
				if err := errors.Join(err, r.Close()); err != nil || len(got) != stored+more {
					t.Fatalf("read %d of %d records: %v", len(got), stored+more, err)
				}
				s.Confirm(s.Stats().Committed, nil)
				advance(time.Minute)
				n, err := appendUpTo(s, 1000)
				if held := int64(n) * limitTestRecord; !errors.Is(err, wab.ErrFull) || held > c.to || held < c.to/2 {
					t.Errorf("the log holds %d bytes, and then returns %v", held, err)
				}
			})
		})
	}
}

func TestSetLimitsMeasuresAGrownVolume(t *testing.T) {
	disk := vfstest.NewDisk()
	disk.SetFree(10 << 20)
	log, err := wab.Open("", wab.Options{FS: disk, SegmentBytes: 64 << 10, MinFreeBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, log)
	for _, free := range []int64{100 << 20, 1 << 20} { // a lower limit would delete retained records
		disk.SetFree(free)
		if err := log.SetLimits(0, -1); err != nil {
			t.Fatal(err)
		}
		if got := log.MaxBytes(); got < 79<<20 || got > 81<<20 {
			t.Errorf("with %d bytes free, the limit is %d, want 80 MiB", free, got)
		}
	}
}

package wab

import (
	"errors"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

// setWall shifts t's wall reading by whole seconds and leaves its monotonic reading unchanged, as
// setting the system clock would. Package time has no function for that.
func setWall(t time.Time, by time.Duration) time.Time {
	const nanosecondBits = 30 // the low bits of time.Time's first word; the seconds are above them
	*(*uint64)(unsafe.Pointer(&t)) += uint64(by/time.Second) << nanosecondBits
	return t
}

// When the wall clock is changed under a running log, stored times follow it, but a record's age
// remains the elapsed time.
func TestAgesSurviveClockChanges(t *testing.T) {
	began := time.Now()
	passed, ahead := time.Duration(0), time.Duration(0) // elapsed time, and wall-clock offset
	var mu sync.Mutex
	now := func() time.Time {
		mu.Lock()
		defer mu.Unlock()
		return setWall(began.Add(passed), ahead)
	}
	l, err := Open("", Options{FS: vfstest.NewDisk(), SegmentBytes: MinSegmentBytes, Now: now})
	if err != nil {
		t.Fatal(err)
	}
	s := l.Shards()[0]
	const day = 24 * time.Hour
	var appended []time.Time
	for _, set := range []time.Duration{0, day, -day, -56 * 365 * day, 0} {
		mu.Lock()
		passed, ahead = passed+time.Minute, set
		mu.Unlock()
		appended = append(appended, now())
		push(t, s, record.Durable, "one")
	}
	r := s.NewReader(Position{})
	read, err := r.Next(nil, 100, 1<<20, Position{})
	if err != nil || len(read) != len(appended) {
		t.Fatalf("got %d records, %v, want %d", len(read), err, len(appended))
	}
	for i, rec := range read {
		if age, want := now().Sub(rec.Appended), time.Duration(len(read)-1-i)*time.Minute; age != want {
			t.Errorf("record %d: got an age of %v, want %v", i, age, want)
		}
		if !rec.Appended.Round(0).Equal(appended[i].Round(0)) {
			t.Errorf("record %d: got %v, want the time of the clock, %v", i, rec.Appended, appended[i])
		}
	}
	if err := errors.Join(r.Close(), l.Close()); err != nil {
		t.Fatal(err)
	}
}

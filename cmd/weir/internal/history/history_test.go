package history

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

func TestHistoryGoesBackADayAndSurvivesARestart(t *testing.T) {
	disk := vfstest.NewDisk()
	h, err := Open(disk)
	if err != nil {
		t.Fatal(err)
	}
	begun := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	now := begun
	for i := range 3 * 8640 / 2 { // a day and a half
		now = now.Add(Step)
		if i == 9000 { // the daemon was down for an hour
			now = now.Add(time.Hour)
		}
		if err := h.Add(now, Sample{Accepted: float32(i)}); err != nil {
			t.Fatal(err)
		}
	}
	check := func(h *History) {
		t.Helper()
		all := h.Since(time.Time{}, now)
		if want := 8640 - 360; len(all) != want || !all[len(all)-1].At.Equal(now) ||
			all[len(all)-1].Sample[Accepted] != 12959 {
			t.Fatalf("got %d samples, the last %+v, want %d up to %v", len(all), all[len(all)-1], want, now)
		}
		if all[0].At.Before(now.Add(-Span)) {
			t.Errorf("the first sample is of %v, more than a day before %v", all[0].At, now)
		}
		if some := h.Since(now.Add(-5*Step), now); len(some) != 5 {
			t.Errorf("got %d samples after one, want 5", len(some))
		}
	}
	check(h)
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
	if h, err = Open(disk); err != nil {
		t.Fatal(err)
	}
	check(h)
	if size, err := disk.Bytes(fileName); err != nil || len(size) > 400<<10 {
		t.Errorf("the file has %d bytes, %v, want 400 KiB at most", len(size), err)
	}
	if from, to := h.LastOutage(now); !from.IsZero() || !to.IsZero() {
		t.Errorf("outage from %v to %v, want none", from, to)
	}
	troubled := now
	for i := range 60 {
		s := Sample{State: Failing}
		if i == 30 {
			s[State], now = Started, now.Add(time.Minute) // a restart, which has not tried to deliver yet
		}
		if i > 30 && i < 34 {
			s = Sample{Backlog: 20} // its first request hangs
		}
		now = now.Add(Step)
		if err := h.Add(now, s); err != nil {
			t.Fatal(err)
		}
	}
	ended := now
	for range 10 {
		if from, to := h.LastOutage(now); !from.Equal(troubled) || !to.Equal(ended) {
			t.Errorf("outage from %v to %v, want %v, before the restart, to %v", from, to, troubled, ended)
		}
		now = now.Add(Step)
		if err := h.Add(now, Sample{}); err != nil {
			t.Fatal(err)
		}
	}
	// Slots that fail verification are skipped.
	if err := disk.Overwrite(fileName, 0, make([]byte, 20*slotBytes)); err != nil {
		t.Fatal(err)
	}
	if h, err = Open(disk); err != nil || len(h.Since(time.Time{}, now)) > 8640-360-19 {
		t.Errorf("got %d samples of a damaged file, %v", len(h.Since(time.Time{}, now)), err)
	}
}

// A machine without a hardware clock boots in 1970, and may then be set to any time.
func TestWrongClocks(t *testing.T) {
	h, err := Open(vfstest.NewDisk())
	if err != nil {
		t.Fatal(err)
	}
	for _, now := range []time.Time{
		time.Unix(60, 0), time.Unix(-1e6, 0), time.Now(), time.Unix(70, 0),
		time.Unix(1<<40, 0),
	} {
		if err := h.Add(now, Sample{State: Failing}); err != nil {
			t.Fatal(err)
		}
		h.Since(now.Add(-Span), now)
		h.Since(time.Time{}, now)
		h.LastOutage(now)
	}
}

func TestRepeatedSamplesAreWrittenTogether(t *testing.T) {
	disk := vfstest.NewDisk()
	h, err := Open(disk)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for i, step := range []struct {
		sample        Sample
		times, stored int
	}{
		{Sample{Used: 1}, 60, 1},
		{Sample{Used: 1}, 3, 61},
		{Sample{Used: 2}, 1, 64},
		{Sample{State: Failing}, 2, 66},
	} {
		for range step.times {
			now = now.Add(Step)
			if err := h.Add(now, step.sample); err != nil {
				t.Fatal(err)
			}
		}
		restarted, err := Open(disk.Clone())
		if got := len(restarted.Since(time.Time{}, now)); err != nil || got != step.stored {
			t.Errorf("step %d: the file has %d samples (%v), want %d", i, got, err, step.stored)
		}
	}
}

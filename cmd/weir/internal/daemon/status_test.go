package daemon

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestQuarantineWarningEndsWhenReportsAreDeleted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.MkdirAll(filepath.Join(dir, quarantine.Dir), 0o700); err != nil {
		t.Fatal(err)
	}
	data, err := vfs.OpenPrivate(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	if _, err := quarantine.Keep(data, nil, &segfile.Damage{Segment: "shard_00/seg"}); err != nil {
		t.Fatal(err)
	}
	var cache quarantineCache
	for _, want := range []int{1, 0} {
		if got := cache.get(data).Reports; got != want {
			t.Errorf("got %d reports, want %d", got, want)
		}
		if err := os.RemoveAll(filepath.Join(dir, quarantine.Dir)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestATornWriteIsNotCalledDamage(t *testing.T) {
	for _, tc := range []struct {
		report segfile.Damage
		torn   bool
	}{
		{segfile.Damage{}, true},
		{segfile.Damage{Durable: true}, false},
		{segfile.Damage{Lost: 1}, false},
		{segfile.Damage{Lost: -1}, false},
	} {
		data, err := vfs.OpenDir(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer data.Close()
		if err := data.Mkdir(quarantine.Dir); err != nil {
			t.Fatal(err)
		}
		tc.report.Found = time.Now()
		tc.report.Segment = "shard_00/seg"
		if _, err := quarantine.Keep(data, nil, &tc.report); err != nil {
			t.Fatal(err)
		}
		if got := new(quarantineCache).get(data); got.lastDamage.IsZero() != tc.torn || (got.Torn == 1) != tc.torn {
			t.Errorf("%+v: got %+v", tc.report, got)
		}
	}
}

func TestTimeUntilTheBacklogIsGoneIgnoresTheOutageBefore(t *testing.T) {
	var trend waitingTrend
	now := time.Now()
	for i, step := range []struct {
		waiting int64
		clear   float64
	}{{0, 0}, {500, 0}, {1000, 0}, {1000, 0}, {900, 90}, {800, 80}, {0, 0}, {100, 0}} {
		sample := waitingSample{at: now.Add(time.Duration(i) * 10 * time.Second), records: step.waiting}
		if clear := trend.observe(sample); clear != step.clear {
			t.Errorf("%+v: got %v", step, clear)
		}
	}
}

func TestTimeUntilTheBacklogIsGoneIsSteadyUnderAQuotaPerMinute(t *testing.T) {
	var trend waitingTrend
	now := time.Now()
	for second := range int64(600) {
		waiting := 12_000 - second/60*600
		got := trend.observe(waitingSample{at: now.Add(time.Duration(second) * time.Second), records: waiting})
		if want := float64(waiting) / 10; second >= 240 && (got < 0.75*want || got > 1.25*want) {
			t.Fatalf("after %d s, the estimate is %.0f s, want about %.0f", second, got, want)
		}
	}
}

func TestTheTimeToCatchUpIsThatOfTheBusyKey(t *testing.T) {
	var trend waitingTrend
	now := time.Now()
	trend.observe(waitingSample{at: now, records: 60_000})
	// 20,000 records of other keys have passed, and 200 of the busy one have left.
	got := trend.observe(waitingSample{at: now.Add(10 * time.Second), records: 39_800, spilled: 39_800, lettersAccepted: 200})
	if got != 39_800/20 {
		t.Errorf("caught up in %v s, want %d", got, 39_800/20)
	}
}

func TestTheCostOfARecordIsThatOfTheLastTwoMinutes(t *testing.T) {
	var trend waitingTrend
	sample := waitingSample{at: time.Now(), records: 1000}
	deliver := func(records int64, each time.Duration) float64 {
		sample.at = sample.at.Add(time.Minute)
		sample.delivered += records
		sample.requestTime += time.Duration(records) * each
		trend.observe(sample)
		return trend.secondsPerRecord(sample)
	}
	if got := deliver(10, time.Minute); got != 0 {
		t.Errorf("one sample gives a cost of %v s", got)
	}
	deliver(10, time.Minute)
	deliver(50, time.Second)
	if got := deliver(50, 5*time.Second); got != 3 {
		t.Errorf("a quick and a slow run cost %v s for each record, want 3", got)
	}
}

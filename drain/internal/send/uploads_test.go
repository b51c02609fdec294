package send

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
)

func TestTheUploadRateCountsASharedLinkOnce(t *testing.T) {
	var m uploadMeter
	now := time.Now()
	for second := range int64(100) {
		now = now.Add(time.Second)
		m.sent("shared", 1<<30+1000*second, now) // it has carried other requests before
		m.sent("shared", 1<<30+1000*second, now)
		m.sent("own", 500*second, now)
		m.uploading(now)
	}
	if last, rate := m.state(now); !last.Equal(now) || rate != 1500 {
		t.Errorf("got %v B/s, last at %v", rate, last)
	}
	if _, rate := m.state(now.Add(uploadWindow)); rate != 0 {
		t.Errorf("the rate is still %v after the uploads have ended", rate)
	}
}

func TestUploadsThatOnlyEverFailAreNoProgress(t *testing.T) {
	var m uploadMeter
	now := time.Now()
	countsAfter := func(v Result) bool {
		v.Permit = &pace.Permit{Started: now}
		now = now.Add(time.Minute)
		m.uploading(now)
		v.Ended = now
		m.ended(v)
		last, _ := m.state(now)
		return !last.IsZero()
	}
	var failed Result
	failed.Failures = slices.Grow(failed.Failures, 1)[:1]
	for i := 1; i <= maxFruitlessUploads; i++ {
		if got := countsAfter(failed); got != (i < maxFruitlessUploads) {
			t.Errorf("after %d failures, the upload counts: %t", i, got)
		}
	}
	if !countsAfter(Result{Delivered: 1}) {
		t.Error("a delivered record should end the doubt")
	}
}

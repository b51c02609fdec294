package budget

import "testing"

func TestRetainedSegmentsLeaveRoom(t *testing.T) {
	for name, c := range map[string]struct {
		disk Disk
		want int64
	}{
		"on an unknown disk": {Disk{MaxBytes: 100, LogBytes: 30}, 70},
		"on a large disk":    {Disk{MaxBytes: 100, LogBytes: 130, Free: 900, Total: 1000}, -30},
		"for a tenth":        {Disk{MaxBytes: 900, RetainedBytes: 20, Free: 300, Total: 1000}, 220},
		"for at most 1 GiB":  {Disk{MaxBytes: 9 << 30, Free: 3 << 30, Total: 1 << 40}, 2 << 30},
		"for two segments":   {Disk{MaxBytes: 900, MinFreeBytes: -1, SegmentBytes: 60, Free: 300, Total: 1000}, 180},
		"for min_free_bytes": {Disk{MaxBytes: 900, MinFreeBytes: 50, SegmentBytes: 60, Free: 300, Total: 1000}, 130},
	} {
		if got := c.disk.ForRetained(); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestTheDefaultLimitsFollowTheSpace(t *testing.T) {
	got := [3]int64{DefaultMaxBytes(1000), DefaultMaxBytes(1 << 40), MaxSegmentBytes(1600, 2)}
	if want := [3]int64{800, 10 << 30, 100}; got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

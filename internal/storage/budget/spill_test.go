package budget

import "testing"

func TestASpillLeavesWhatTheLogWouldNeedWithoutIt(t *testing.T) {
	const mib = 1 << 20
	for name, tc := range map[string]struct {
		free, log, files, left int64 // left is what the spill has taken out of the log
		want                   int64
	}{
		"a large volume":                        {free: 2000, log: 100, want: 2000 - 80 - 700},
		"records that have left the log":        {free: 1800, log: 100, files: 200, left: 200, want: 1800 - 80 - 500},
		"copies of what another sink holds":     {free: 1800, log: 100, files: 200, want: 1800 - 80 - 700},
		"a volume that is too small":            {free: 500, log: 100, want: 16},
		"and a spill that takes more than that": {free: 400, log: 100, files: 100, left: 80, want: -4},
		"hardly any free space":                 {free: 85, log: 100, want: 5},
	} {
		d := Disk{
			MaxBytes: 800 * mib, MinFreeBytes: 64 * mib, SegmentBytes: 16 * mib, LogBytes: tc.log * mib,
			Free: tc.free * mib, Total: 4000 * mib,
		}
		if got := d.ForSpill(Spill{FileBytes: tc.files * mib, LogBytes: tc.left * mib}); got != tc.want*mib {
			t.Errorf("%s: %d MiB, want %d", name, got/mib, tc.want)
		}
	}
}

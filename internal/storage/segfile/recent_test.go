package segfile

import (
	"bytes"
	"testing"
)

func TestTheCacheIsLargeOnlyWhileAReaderLags(t *testing.T) {
	var cache Recent
	group, got := bytes.Repeat([]byte("group"), 200), make([]byte, 1000)
	// fill writes a file, with a reader that many groups behind. It reports whether the last read was a hit.
	fill := func(lag int64) (hit bool) {
		file := new(int)
		for i := range int64(3000) {
			cache.Add(file, i*1000, group, 16<<20)
			hit = cache.Read(file, got, max(i-lag, 0)*1000)
			if hit && !bytes.Equal(got, group) {
				t.Fatalf("group %d reads as %q", i-lag, got)
			}
		}
		return hit
	}
	for i, step := range []struct {
		lag  int64
		size int
	}{{0, recentSmallBytes}, {1000, recentBytes}, {0, recentBytes}, {0, recentSmallBytes}} {
		if hit := fill(step.lag); !hit || len(cache.ring) != step.size {
			t.Errorf("file %d: hit %v in a cache of %d bytes, want %d", i, hit, len(cache.ring), step.size)
		}
	}
}

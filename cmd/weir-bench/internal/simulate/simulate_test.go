package simulate

import (
	"math"
	"testing"
	"time"
)

var costs = Costs{
	Read: 3 * time.Microsecond, Ack: 5 * time.Microsecond, Group: 40 * time.Microsecond,
	Load: 10 * time.Microsecond,
}

// A lone producer waits for each step in turn, regardless of the number of cores.
func TestLoneProducer(t *testing.T) {
	for _, cores := range []int{1, 2, 32} {
		r := Run(Machine{cores, 300 * time.Microsecond}, costs, Load{1, 1}, time.Second)
		want := 1 / (358 * time.Microsecond).Seconds()
		if math.Abs(r.PerSecond-want) > 1 || r.PerSync != 1 {
			t.Errorf("%d cores: %.1f per second, %.2f per sync, want %.1f and 1", cores, r.PerSecond, r.PerSync, want)
		}
	}
}

// With many producers, throughput approaches the bottleneck's limit but never exceeds it.
func TestBounds(t *testing.T) {
	for _, c := range []struct {
		name    string
		machine Machine
		load    Load
		bound   float64 // records per second
	}{
		{"the cores", Machine{1, 0}, Load{1024, 1}, 1 / (18 * time.Microsecond).Seconds()},
		{"one shard", Machine{32, 0}, Load{1024, 1}, 1 / (8 * time.Microsecond).Seconds()},
		{"four shards", Machine{64, 0}, Load{2048, 4}, 4 / (8 * time.Microsecond).Seconds()},
		{"the disk", Machine{32, 10 * time.Millisecond}, Load{64, 1}, 64 / (10 * time.Millisecond).Seconds()},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := Run(c.machine, costs, c.load, 100*time.Millisecond)
			if r.PerSecond > c.bound*1.01 || r.PerSecond < c.bound*0.9 {
				t.Errorf("got %.0f per second, want close to %.0f", r.PerSecond, c.bound)
			}
		})
	}
}

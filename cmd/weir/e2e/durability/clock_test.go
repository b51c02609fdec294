//go:build faults && linux

package durability

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/testclock"
)

// The wall clock jumps while there is a backlog, with weir running or stopped. No record expires,
// no age is negative, and all records are delivered.
func TestNoYoungRecordExpiresWhenTheClockIsSet(t *testing.T) {
	clocked := testclock.Build(t, "cmd/weir", "-tags="+weirtest.SmallestBuild())
	const day = 24 * time.Hour
	since1970 := time.Duration(time.Now().Unix()) * time.Second
	for _, set := range []struct {
		name     string
		from, to time.Duration // offsets from the real time
	}{
		{"from 1970 to now", time.Minute - since1970, 0},
		{"a day forward", 0, day},
		{"a day back", 0, -day},
	} {
		for _, maxAge := range []string{"0s", "1h"} {
			for _, restart := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, max_age %s, restart %v", set.name, maxAge, restart), func(t *testing.T) {
					t.Parallel()
					clock := testclock.New(t)
					r := newRig(t, filepath.Join(t.TempDir(), "data"),
						"WEIR_DRAIN_MAX_AGE="+maxAge, clock.Env())
					r.Program = clocked
					clock.Set(set.from)
					r.Start()
					r.mustPush(500)
					if restart {
						r.stop()
					}
					clock.Set(set.to)
					if restart {
						r.Start()
					}
					r.mustPush(500)
					st := r.AwaitStatus("a status", func(launch.Status) bool { return true })
					if st.OldestS < 0 || !restart && st.OldestS > weirtest.WaitTimeout.Seconds() {
						t.Errorf("the oldest record has an age of %v s", st.OldestS)
					}
					st = r.drain()
					if n := st.Shards[0].Drain.Expired; n > 0 {
						t.Errorf("%d young records expired", n)
					}
					r.verify("the wall clock is set")
				})
			}
		}
	}
}

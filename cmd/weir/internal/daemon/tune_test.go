package daemon

import (
	"math"
	"runtime"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
)

// GOMAXPROCS is one above Go's default, however many reloads there are, unless the environment sets
// it.
func TestGOMAXPROCSIsRaisedByOne(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	defer runtime.GOMAXPROCS(before)
	runtime.SetDefaultGOMAXPROCS()
	own := runtime.GOMAXPROCS(0)
	process := &tuner{gogc: 100, memoryLimit: math.MaxInt64}
	for _, c := range []struct {
		name, env string
		want      int
	}{{"default", "", own + 1}, {"set", "7", own}} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("GOMAXPROCS", c.env)
			runtime.SetDefaultGOMAXPROCS()
			for range 3 {
				process.tune(config.Config{})
				if got := runtime.GOMAXPROCS(0); got != c.want {
					t.Errorf("GOMAXPROCS = %d, want %d", got, c.want)
				}
			}
		})
	}
}

package daemon

import (
	"cmp"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"

	"github.com/weir-agent/weir/cmd/internal/service"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
)

// tuner applies the settings of the process.
type tuner struct {
	level *slog.LevelVar
	// The runtime's settings at startup.
	gogc        int
	memoryLimit int64
}

// rememberRuntime turns the garbage collector off until the next call of tune.
func (t *tuner) rememberRuntime() {
	t.gogc = debug.SetGCPercent(-1)
	t.memoryLimit = debug.SetMemoryLimit(-1)
}

// tune applies the process-wide settings. Zero values restore the settings from startup.
func (t *tuner) tune(cfg config.Config) {
	if t.level != nil {
		service.SetLevel(t.level, cfg.Log.Level)
	}
	if os.Getenv("GOMAXPROCS") == "" {
		// Use one more P than there are CPUs. The drain reads on a low-priority thread, and other
		// goroutines must not have to wait for Go's scheduler to take the P away from it.
		runtime.SetDefaultGOMAXPROCS()
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1)
	}
	debug.SetGCPercent(cmp.Or(cfg.Runtime.GOGC, t.gogc))
	debug.SetMemoryLimit(cmp.Or(cfg.Runtime.MemoryLimit, t.memoryLimit))
}

package daemon

import (
	"sync"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
)

// settings has the configuration in use, and the result of the last reload. It is safe for concurrent use.
type settings struct {
	mu  sync.Mutex
	cfg config.Config
	// See condition.Facts.
	reloadError string
	needRestart []string
}

func (c *settings) config() config.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cfg
}

func (c *settings) replace(cfg config.Config) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cfg = cfg
}

// noteReload keeps the result of a reload for the status.
func (c *settings) noteReload(res admin.ReloadResult, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.reloadError = err.Error()
		return
	}
	c.reloadError = ""
	c.needRestart = res.NeedRestart
}

// lastReload returns what noteReload has kept. An error may quote the configuration, so only the owner gets it.
func (c *settings) lastReload(owner bool) (failure string, needRestart []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reloadError != "" && !owner {
		return "shown by weir status", c.needRestart
	}
	return c.reloadError, c.needRestart
}

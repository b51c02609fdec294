package cli

import (
	"context"
	"maps"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/wab/vfs"
)

// letterSinks is what a command knows about the sinks whose dead letters it opens.
type letterSinks struct {
	names     []string // without those that were removed
	orderKeys map[string]field.Template
}

func (s letterSinks) has(name string) bool { return slices.Contains(s.names, name) }

func configuredSinks(cfg config.Config) letterSinks {
	sinks := letterSinks{orderKeys: cfg.OrderKeys()}
	for _, s := range cfg.AllSinks() {
		sinks.names = append(sinks.names, s.Name)
	}
	return sinks
}

// discoverSinks is configuredSinks for a command that lacks the daemon's configuration. It asks the daemon. If that is
// stopped, each dead-letter queue counts as that of a sink.
func discoverSinks(ctx context.Context, cfg config.Config) letterSinks {
	ctx, cancel := context.WithTimeout(ctx, standbyTimeout)
	defer cancel()
	st, err := newAdminClient(cfg.Admin.Socket).status(ctx)
	if err != nil {
		return storedSinks(cfg)
	}
	sinks := letterSinks{orderKeys: map[string]field.Template{}}
	for _, s := range st.Sinks {
		sinks.names = append(sinks.names, s.Name)
		if s.OrderKeys != nil {
			sinks.orderKeys[s.Name], _ = field.Parse(s.OrderKeys.Template) // the daemon has checked it
		}
	}
	maps.Copy(sinks.orderKeys, cfg.OrderKeys())
	return sinks
}

func storedSinks(cfg config.Config) letterSinks {
	sinks := configuredSinks(cfg)
	data, err := vfs.OpenDir(cfg.WAB.Dir)
	if err != nil { // openLetters reports that
		return sinks
	}
	defer data.Close() // it is only read
	if queues, _ := datadir.Queues(data); len(queues) > 0 {
		sinks.names = queues
	}
	return sinks
}

package daemon

import (
	"context"
	"log/slog"
	"net"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/cmd/weir/internal/secretwatch"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/system/listeners"
)

// listenerSet is all that the daemon listens on.
type listenerSet struct{ all []*listeners.Listener }

// add has a listener watched. source is empty for those of the admin server.
func (set *listenerSet) add(watch *stages.Watch, source string, l net.Listener) {
	watched := l.(*listeners.Listener) // public packages cannot name this type
	set.all = append(set.all, watched)
	watch.Add(stages.ID{Kind: stages.Listener, Name: source}, watched.Work)
}

// tend restores the files of the sockets until ctx is done. Each has a goroutine that nobody waits for, because its
// mount may hang.
func (set *listenerSet) tend(ctx context.Context, log *slog.Logger) {
	for _, l := range set.all {
		go l.Tend(ctx, log)
	}
}

// watchSecrets has the reads of the secrets watched: those of each source, and all others under an empty name.
func watchSecrets(watch *stages.Watch, secrets *secretwatch.Watch, cfg *config.Config) {
	names := []string{"", intake.TLS}
	for _, in := range cfg.AllSources() {
		names = append(names, in.Name)
	}
	for _, name := range names {
		watch.Add(stages.ID{Kind: stages.Secret, Name: name}, func() stages.Work { return secrets.Work(name) })
	}
}

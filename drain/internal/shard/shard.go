package shard

import (
	"context"

	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/wab/record"
)

// Shard runs the sessions of one shard, one after the other. Run and SessionEnded belong to the shard's goroutine, and
// the other methods are safe for concurrent use.
type Shard struct {
	config   Config
	commands *commands
}

// New returns a Shard that is idle until Run is called.
func New(c Config) *Shard { return &Shard{config: c, commands: newCommands()} }

// Run runs one session. It returns nil after a stop, or when BetweenSessions has ended the session.
func (s *Shard) Run(ctx context.Context, w send.Worker) error {
	return runSession(ctx, s.config, s.commands, w)
}

// SessionEnded must follow each call of Run, even one that has panicked. It answers the commands that are left.
func (s *Shard) SessionEnded() { s.commands.sessionEnded() }

// RetryNow ends every backoff in the shard's next step. The caller then wakes the worker.
func (s *Shard) RetryNow() { s.commands.retryNow.Store(true) }

// SetAside is Drain.SetAside for one shard.
func (s *Shard) SetAside(ctx context.Context, id record.ID) error {
	return s.commands.setAside(ctx, id)
}

// BetweenSessions ends the session, and runs f before the next one. If ctx is done first, f may still run.
func (s *Shard) BetweenSessions(ctx context.Context, f func()) error {
	return s.commands.betweenSessions(ctx, f)
}

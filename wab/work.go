package wab

import "github.com/weir-agent/weir/internal/base/stages"

// Work shows whether the shard's commits and its housekeeping advance. weir's own monitoring calls it.
func (s *Shard) Work() (commit, housekeeping stages.Work) {
	s.mu.Lock()
	defer s.mu.Unlock()
	commit = stages.Work{Waiting: s.waiters > 0, Finished: s.waitsEnded}
	if s.commit.syncing { // Buffered records still get their acks while a sync hangs
		commit = stages.Work{Waiting: true, Finished: s.stats.syncs}
	}
	housekeeping = s.housekeeper.work.Work()
	housekeeping.Waiting = !s.closed // a round is due every maxCheckPause
	return commit, housekeeping
}

// beginWaitLocked notes that a producer waits for a commit or for a segment.
func (s *shardState) beginWaitLocked() { s.waiters++ }

func (s *shardState) endWaitLocked() {
	s.waiters--
	s.waitsEnded++
}

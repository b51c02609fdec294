package deadletter

// BacklogReason is the Letter.Reason of a record that has not failed, and waits for no record that has. It has left
// the log only so that other order keys need not wait for it. The text is stored, and must not change.
const BacklogReason = "waits in the queue of a busy order key"

// IsBacklog reports whether l is parked with BacklogReason.
func (l Letter) IsBacklog() bool {
	return l.Parked && !l.Requeued && l.Attempts == 0 && l.Reason == BacklogReason
}

// Backlog describes the letters for which IsBacklog is true. Stats counts them too.
type Backlog struct {
	Letters int64
	Bytes   int64 // their size before compression
	Charged int64 // their part of Stats.Bytes
}

// BacklogOf returns one shard's part of Stats.Backlog. It does no I/O.
func (s *Store) BacklogOf(shard int) Backlog {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.backlogs[int32(shard)]
}

// countBacklogLocked adds the letter of e, or takes it away if n is -1. The caller holds mu.
func (s *Store) countBacklogLocked(e entry, n int64) {
	if !e.backlog {
		return
	}
	b := s.backlogs[e.shard]
	b.Letters += n
	b.Bytes += n * int64(e.bytes)
	b.Charged += n * e.charge()
	s.backlogs[e.shard] = b
}

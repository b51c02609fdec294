package deadletter

// BacklogReason is the Letter.Reason of a record that has not failed, and waits for no record that has. It has left
// the log only so that other order keys need not wait for it. The text is stored, and must not change.
const BacklogReason = "waits in the queue of a busy order key"

// IsBacklog reports whether l is Spilled.
func (l Letter) IsBacklog() bool { return l.Kind() == Spilled }

// Backlog describes the Spilled letters. Stats counts them as parked too.
type Backlog struct {
	Letters int64
	Bytes   int64 // their size before compression
	Charged int64 // their part of Stats.Bytes
}

func backlogOf(spilled Amount) Backlog {
	return Backlog{Letters: spilled.Letters, Bytes: spilled.Bytes, Charged: spilled.Charged}
}

// BacklogOf returns one shard's part of Stats.Backlog. It does no I/O.
func (s *Store) BacklogOf(shard int) Backlog { return backlogOf(s.InShard(shard, Spilled)) }

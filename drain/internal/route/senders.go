package route

import (
	"hash/crc32"
	"sync"
)

const (
	// senderGroups is how many lanes an ordered stream is divided into. Further senders share them.
	senderGroups = 64
	// maxGroups limits the groups of all streams together, because a session visits each lane at every step.
	maxGroups = 256
)

// senders divides ordered streams by the senders of their records. A sender stays in its group, so its records
// stay in order. The zero value is ready to use, and it is safe for concurrent use.
type senders struct {
	mu       sync.Mutex
	byStream [maxStreams]map[string]int
	groups   int
}

func (s *senders) groupOf(stream int, sender string) int {
	if stream >= maxStreams {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byStream[stream] == nil {
		s.byStream[stream] = map[string]int{}
	}
	groups := s.byStream[stream]
	if group, known := groups[sender]; known {
		return group
	}
	n := len(groups)
	if n == senderGroups || s.groups == maxGroups { // n no longer changes
		return int(crc32.ChecksumIEEE([]byte(sender)) % uint32(max(n, 1)))
	}
	groups[sender] = n
	s.groups++
	return n
}

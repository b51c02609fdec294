package weidasource

import (
	"sync"

	"github.com/weir-agent/weir/weida"
)

// sharedBatches is how many batches may be in progress before each peer is held to its share of them.
const sharedBatches = 256

// shares keeps a few edges from taking the memory that all need. Each peer can always have one batch in
// progress, so a busy hub serves them in turn. It is safe for concurrent use, and the zero value is ready.
type shares struct {
	mu     sync.Mutex
	total  int
	byPeer map[weida.PeerIdentity]int
}

// begin reports whether peer may have another batch in progress. If so, end must follow.
func (s *shares) begin(peer weida.PeerIdentity) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.total >= sharedBatches && s.byPeer[peer] >= s.eachLocked() {
		return false
	}
	if s.byPeer == nil {
		s.byPeer = map[weida.PeerIdentity]int{}
	}
	s.total++
	s.byPeer[peer]++
	return true
}

// isInProgress reports whether peer has a batch in progress.
func (s *shares) isInProgress(peer weida.PeerIdentity) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byPeer[peer] > 0
}

// each returns the share of a peer at present, which a confirm passes on.
func (s *shares) each() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.eachLocked()
}

func (s *shares) eachLocked() int { return max(1, sharedBatches/max(1, len(s.byPeer))) }

func (s *shares) end(peer weida.PeerIdentity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total--
	s.byPeer[peer]--
	if s.byPeer[peer] == 0 {
		delete(s.byPeer, peer)
	}
}

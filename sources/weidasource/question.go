package weidasource

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
)

// An edge asks whether its records are delivered before it moves to another hub (docs/weida/protocol.md, "Record
// batches"). The hub answers from the undelivered records themselves, whose envelopes name their senders. So it keeps
// no state about an edge that a restart could lose, and storing a batch costs nothing more.

// surveyInterval is the pause before the undelivered records are read again.
const surveyInterval = 50 * time.Millisecond

// Backlog is the forwarded records that the hub's sinks have yet to get. It must be safe for concurrent use.
type Backlog interface {
	// Visit calls visit for each of them, as it is stored. If it returns nil, no other forwarded record that was stored
	// before the call will be delivered later, even after a crash.
	Visit(ctx context.Context, visit func(*record.Record)) error
	// EndLinger has the sinks send their partial batches now.
	EndLinger()
}

// survey has the senders of the undelivered records.
type survey struct {
	began time.Time
	peers map[string]bool
	hops  map[string]bool // the last of each record
}

// surveyor lets all waiting questions share one read of the backlog, because a fleet asks at about the same time.
type surveyor struct {
	backlog Backlog
	lock    *semaphore.Weighted // guards latest, and is held during a read
	latest  survey
}

func newSurveyor(backlog Backlog) *surveyor {
	return &surveyor{backlog: backlog, lock: semaphore.NewWeighted(1)}
}

// next returns a survey that began after the call.
func (s *surveyor) next(ctx context.Context) (survey, error) {
	called := time.Now()
	if err := s.lock.Acquire(ctx, 1); err != nil {
		return survey{}, err
	}
	defer s.lock.Release(1)
	if s.latest.began.After(called) {
		return s.latest, nil
	}
	fresh := survey{began: time.Now(), peers: map[string]bool{}, hops: map[string]bool{}}
	var envelopes uplink.Envelopes
	var unreadable error
	err := s.backlog.Visit(ctx, func(stored *record.Record) {
		r, err := envelopes.Parse(stored.Payload)
		if err != nil {
			unreadable = err
			return
		}
		fresh.peers[r.Peer] = true
		fresh.hops[r.LastHop()] = true
	})
	if err != nil {
		return survey{}, err
	}
	if unreadable != nil { // it could be anybody's
		return survey{}, unreadable
	}
	s.latest = fresh
	return fresh, nil
}

// awaitDelivered reports whether the records of peer are delivered within uplink.QuestionTimeout. Its hop, unless that
// is empty, also finds the records that were stored while the peer had another name.
func (s *Source) awaitDelivered(ctx context.Context, peer weida.PeerIdentity, hop string) bool {
	ctx, cancel := context.WithTimeout(ctx, uplink.QuestionTimeout)
	defer cancel()
	s.hub.Backlog.EndLinger()
	for !s.hasDelivered(ctx, peer, hop) {
		if !beat.Sleep(ctx, surveyInterval) {
			return false
		}
	}
	return true
}

func (s *Source) hasDelivered(ctx context.Context, peer weida.PeerIdentity, hop string) bool {
	if s.shares.isInProgress(peer) { // the edge has given up on a batch, which may still reach the log
		return false
	}
	waiting, err := s.surveyor.next(ctx)
	if err != nil {
		s.hub.Logger.Debug("cannot tell whether an edge's records are delivered", "peer", s.peers.Name(peer), "error", err)
		return false
	}
	hasHop := hop != "" && waiting.hops[hop]
	return !hasHop && !waiting.peers[s.peers.Name(peer)]
}

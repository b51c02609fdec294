package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// maxPeekBytes is how much a peek reads from a backlog before it stops.
const maxPeekBytes = 64 << 20

// errNotStored means that a message has been settled, or lost to damage.
var errNotStored = errors.New("the store no longer has the message")

// readBacklog calls Backlog.Read, and records the outcome. The caller does not hold mu.
func (s *queueServer) readBacklog(after Seq) ([]Stored, error) {
	s.stages.reads.Begin()
	read, err := s.q.backlog.Read(after) // the field never changes
	s.stages.reads.End()
	s.update(func(q *Queue) {
		q.recount()
		s.logLossLocked()
		if s.readErr = err; err != nil && time.Since(s.lastReadLog) >= logInterval && s.serveCtx.Err() == nil {
			s.lastReadLog = time.Now()
			s.log.Error("the store cannot be read; its messages wait until it can", "error", err)
		}
	})
	return read, err
}

func (s *queueServer) logLossLocked() {
	if n := s.q.lost - s.lostLogged; n > 0 {
		s.lostLogged = s.q.lost
		s.log.Error("messages are lost: their part of the log is damaged", "messages", n,
			"hint", "send them again if you can, and then run weida queue acknowledge")
	}
}

// lossKeeper is a Backlog whose count of lost messages lasts until it is acknowledged.
type lossKeeper interface {
	AcknowledgeLoss() (uint64, error)
}

// AcknowledgeLoss stores that an operator knows of the messages that the queue at path has lost. It returns their
// number, which was QueueStats.UnacknowledgedLost.
func (b *Broker) AcknowledgeLoss(path string) (uint64, error) {
	s := b.byPath[path]
	if s == nil {
		return 0, fmt.Errorf("there is no queue %q", path)
	}
	keeper, keepsLosses := s.q.backlog.(lossKeeper)
	if !keepsLosses {
		return 0, nil
	}
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	return keeper.AcknowledgeLoss()
}

// pageIn reads the messages that the queue wants. Only storeLoop calls it, so nothing is stored meanwhile.
func (s *queueServer) pageIn(after Seq) {
	read, err := s.readBacklog(after)
	if err != nil {
		time.AfterFunc(retryInterval, func() { s.update((*Queue).retryRead) })
		return
	}
	s.update(func(q *Queue) { q.pageIn(after, read) })
}

// bodyReader reads the bodies that the queue does not have. It holds the result of the last read, since
// the next delivery is likely to be in it.
type bodyReader []Stored

// whole returns the message of d with its body. It retries a failed read until ctx is canceled, and fails
// with errNotStored.
func (r *bodyReader) whole(ctx context.Context, s *queueServer, d Delivery) (*Message, error) {
	if d.Message.omitted == 0 {
		return d.Message, nil
	}
	for fresh := false; ; {
		i, found := slices.BinarySearchFunc(*r, d.Seq, func(m Stored, seq Seq) int { return cmp.Compare(m.Seq, seq) })
		if found {
			return (*r)[i].Message, nil
		}
		if fresh {
			return nil, errNotStored
		}
		var err error
		if *r, err = s.readBacklog(d.Seq - 1); err == nil {
			fresh = true
			continue
		}
		select {
		case <-time.After(retryInterval):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// discardLocked ends a delivery or a dead letter that failed with errNotStored. It costs no credit.
func (s *queueServer) discardLocked(d Delivery) {
	if i, exists := s.q.find(d.Key); exists && s.q.subs[i].delivered > 0 {
		s.q.subs[i].delivered--
	}
	s.q.Settle(d.Seq)
	s.relayLocked(d.Seq, false, 0)
	s.q.scan()
}

// newestLocked is Queue.Newest, including cold messages.
func (s *queueServer) newestLocked(n int) Seq {
	if s.q.backlog != nil {
		return s.q.backlog.Newest(n)
	}
	return s.q.Newest(n)
}

// peek is Queue.Peek, including cold messages and all bodies. It stops after reading maxBytes.
func (s *queueServer) peek(after Seq, limit, maxBytes int) (found []Peeked, err error) {
	if s.q.backlog == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.q.Peek(after, limit), nil
	}
	for bytes := 0; len(found) < limit && bytes < maxBytes; {
		read, err := s.readBacklog(after)
		if len(read) == 0 {
			return found, err
		}
		after = read[len(read)-1].Seq
		s.mu.Lock()
		settling := s.q.settling()
		for _, m := range read {
			p := Peeked{Seq: m.Seq, Attempts: m.Attempts, Message: m.Message}
			if e := s.q.bySeq.Get(m.Seq); e != nil {
				p = e.peeked(m.Message)
			}
			if _, settled := settling[m.Seq]; !settled && len(found) < limit {
				found, bytes = append(found, p), bytes+len(m.Message.Body)
			}
		}
		s.mu.Unlock()
	}
	return found, nil
}

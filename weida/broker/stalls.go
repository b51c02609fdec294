package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
)

// A queue has these stages (docs/weida/broker.md, "Stalls"). A stages.Watch finds those that stand still.
//
//	stage           work waits while                        a stall is shown in
//	Store           a call that writes has not returned     QueueStats.StoreError
//	StoreRead       a read has not returned                 QueueStats.StoreError
//	Dispatch        there is a step to store and apply      QueueStats.StoreError
//	Consumer        see consumerWait                        QueueStats.DeliveryStall
//	DeadLetterMove  dead letters wait for their queue       QueueStats.DeliveryStall
type queueStages struct {
	watch                stages.Watch
	writes, reads, steps stages.Counter
	consumers            consumerWait // guarded by queueServer.mu
}

// watchStages runs the watch, and logs its findings, until ctx is canceled.
func (s *queueServer) watchStages(ctx context.Context) {
	watch := &s.stages.watch
	watch.Add(stages.ID{Kind: stages.Store}, s.stages.writes.Work)
	watch.Add(stages.ID{Kind: stages.StoreRead}, s.stages.reads.Work)
	watch.Add(stages.ID{Kind: stages.Dispatch}, s.dispatchWork)
	watch.Add(stages.ID{Kind: stages.Consumer}, s.consumerWork)
	watch.Add(stages.ID{Kind: stages.DeadLetterMove}, s.deadLetterWork)
	for beat.Sleep(ctx, beat.Delay(0)) {
		now := time.Now()
		for _, stall := range watch.Look(now) {
			s.logStall(stall, now)
		}
	}
}

func (s *queueServer) logStall(stall stages.Stall, now time.Time) {
	log := s.log.With("stage", stall.Kind.String())
	if stall.Subject != "" {
		log = log.With("peer", stall.Subject)
	}
	switch {
	case !stall.Lasts():
		log.Info("a stall has ended")
	case stopsConfirms(stall.Kind):
		log.Error("a stage is stalled", "why", describeStall(stall, now))
	default:
		log.Warn("a stage is stalled", "why", describeStall(stall, now))
	}
}

func (s *queueServer) dispatchWork() stages.Work {
	s.mu.Lock()
	defer s.mu.Unlock()
	work := s.stages.steps.Work()
	work.Waiting = work.Waiting || s.q.Work()
	return work
}

func (s *queueServer) consumerWork() stages.Work {
	s.mu.Lock()
	defer s.mu.Unlock()
	followed := slices.DeleteFunc(slices.Clone(s.q.subs), func(sub *subscription) bool {
		c := s.byID[sub.key.Consumer]
		return c != nil && c.reportsOwnStalls
	})
	work, slowest := s.stages.consumers.look(s.q, followed, s.totals.Settled)
	if c := s.byID[slowest]; c != nil {
		work.Subject = c.link.Peer().String()
	}
	return work
}

func (s *queueServer) deadLetterWork() stages.Work {
	s.mu.Lock()
	defer s.mu.Unlock()
	return stages.Work{Waiting: len(s.dead) > 0, Finished: s.totals.DeadLettered}
}

// stalls returns the first stall that only delays delivery, and the first that keeps producers waiting.
func (s *queueServer) stalls() (ofDelivery string, ofStore error) {
	now := time.Now()
	for _, stall := range s.stages.watch.Report(now).Stalls {
		switch {
		case !stall.Lasts():
		case stopsConfirms(stall.Kind) && ofStore == nil:
			ofStore = errors.New(describeStall(stall, now))
		case !stopsConfirms(stall.Kind) && ofDelivery == "":
			ofDelivery = describeStall(stall, now)
		}
	}
	return ofDelivery, ofStore
}

// stopsConfirms includes reads, because the goroutine that stores also reads the messages to deliver.
func stopsConfirms(kind stages.Kind) bool {
	return kind == stages.Store || kind == stages.StoreRead || kind == stages.Dispatch
}

// describeStall names no peer, because anybody may read the status.
func describeStall(stall stages.Stall, now time.Time) string {
	const checkDisk = "check the device or the mount, and the kernel's log"
	took := now.Sub(stall.From).Round(time.Second)
	switch {
	case stall.Kind == stages.Store:
		return fmt.Sprintf("the disk hangs: no write has returned for %v; %s", took, checkDisk)
	case stall.Kind == stages.StoreRead:
		return fmt.Sprintf("the disk hangs: no read has returned for %v; %s", took, checkDisk)
	case stall.Kind == stages.Dispatch:
		return fmt.Sprintf("the queue has stood still for %v without a reason; send the broker SIGQUIT, so that it "+
			"prints its stacks for a bug report, and start it again", took)
	case stall.Kind == stages.DeadLetterMove:
		return fmt.Sprintf("the dead-letter queue has taken no message for %v; empty it, or raise its max_bytes", took)
	case stall.Subject != "":
		return fmt.Sprintf("a consumer has stopped: it has settled no message for at least %v; the log output names "+
			"it. If a message may take that long, set the queue's settle_timeout", took)
	}
	return fmt.Sprintf("the consumers have stopped: none has taken a waiting message for at least %v; check that they run",
		took)
}

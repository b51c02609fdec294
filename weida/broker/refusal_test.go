package broker_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

// A refused consumer is told each time, backs off, and gets its messages once it is allowed.
func TestRefusedConsumerBacksOffUntilItIsAllowed(t *testing.T) {
	var allowed atomic.Bool
	w := newFixture(t, broker.Options{Queues: []broker.QueueOptions{
		{Path: "/q", Consume: func(weida.PeerIdentity) bool { return allowed.Load() }},
	}})
	w.confirmed(w.producer("/q"), "a")
	policy := weida.ReconnectPolicy{Initial: time.Millisecond, Max: time.Second, NoJitter: true}
	s := w.runtime(weida.Options{Reconnect: policy}).Subscriber(weida.ClientTLS{})
	events := s.Events()
	must(t, s.Connect(deadline(t), w.url+"/q"))
	must(t, s.Subscribe(""))
	for last := time.Duration(0); last < 8*time.Millisecond; {
		event, err := events.Next(deadline(t))
		must(t, err)
		if r, ok := event.(weida.Retrying); ok {
			if r.Delay <= last && r.Attempt == 1 {
				t.Fatalf("the backoff went from %v to %v", last, r.Delay)
			}
			if r.Attempt == 1 {
				last = r.Delay
			}
		}
	}
	if _, err := s.Recv(deadline(t)); !errors.Is(err, weida.ErrRejected) {
		t.Fatalf("Recv: %v, want ErrRejected", err)
	}
	allowed.Store(true)
	w.until("/q", func(st broker.QueueStats) bool { return st.Consumers == 1 })
	must(t, s.Grant("", 1))
	w.want(s, "a/1")
}

// The ids of messages that were stored without their sender still suppress duplicates.
func TestPlainStoredIDsAreKnown(t *testing.T) {
	settled, waiting := broker.ID{1}, broker.ID{2}
	q, err := broker.NewQueue(broker.Config{}, broker.State{
		IDs: []broker.ID{settled}, Next: 3, Messages: []broker.Stored{{Seq: 2, Message: &broker.Message{ID: waiting}}},
	})
	must(t, err)
	for id, want := range map[broker.ID]bool{settled: true, waiting: true, {3}: false} {
		if _, got, err := q.Admit(&broker.Message{ID: id, Known: broker.ID{9, id[0]}}); got != want || err != nil {
			t.Errorf("id %d: duplicate is %v, %v, want %v", id[0], got, err, want)
		}
	}
	if _, got, err := q.AdmitDead(&broker.Message{ID: waiting, Known: broker.ID{8}}); !got || err != nil {
		t.Errorf("a dead letter with the id of a waiting message: duplicate is %v, %v", got, err)
	}
}

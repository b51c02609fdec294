package broker_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/wire"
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

func TestOnlyAPermanentRefusalHasAReason(t *testing.T) {
	w := newFixture(t, broker.Options{Queues: []broker.QueueOptions{
		{Path: "/q", Config: broker.Config{Bytes: 4096}},
		{Path: "/private", Publish: func(weida.PeerIdentity) bool { return false }},
	}})
	w.confirmed(w.producer("/q"), strings.Repeat("x", 3000))
	shortID := weida.Meta{Extensions: []weida.Extension{{Key: broker.RecordIDExtension, Value: "short"}}}
	for _, tc := range []struct {
		path   string
		meta   weida.Meta
		reason wire.Reason
		text   string
	}{
		{"/private", weida.Meta{}, wire.ReasonNotAuthorized, "may not publish"},
		{"/q", shortID, wire.ReasonMalformed, "record id"},
		{"/q", weida.Meta{}, 0, "full"},
	} {
		_, err := request(t, w.producer(tc.path), tc.meta, strings.Repeat("x", 3000))
		got, ok := errors.AsType[*weida.ReplyError](err)
		if !ok || got.Code != weida.CodeRejected || got.Reason != tc.reason || !strings.Contains(got.Message, tc.text) {
			t.Errorf("got %#v (%v), want the reason %d and %q", got, err, tc.reason, tc.text)
		}
	}
}

func TestAPromisedLengthIsEnforcedAndAHintIsNot(t *testing.T) {
	const body = "12345"
	promise := []weida.Extension{{Key: wire.ExactLengthExtension}}
	w := newFixture(t, oneQueue("/q", broker.Config{}))
	p := w.producer("/q")
	stored := 0
	for _, tc := range []struct {
		meta     weida.Meta
		accepted bool
	}{
		{weida.Meta{ContentLen: 5, Extensions: promise}, true},
		{weida.Meta{ContentLen: 6, Extensions: promise}, false},
		{weida.Meta{ContentLen: 4, Extensions: promise}, false},
		{weida.Meta{Extensions: promise}, false},
		{weida.Meta{ContentLen: 6}, true},
		{weida.Meta{ContentLen: 4}, true},
	} {
		_, err := request(t, p, tc.meta, body)
		if tc.accepted && err != nil || !tc.accepted && !errors.Is(err, weida.ErrRejected) {
			t.Errorf("a request with %+v: got %v", tc.meta, err)
		}

		tc.meta.Report = weida.ReportOrder{Levels: []weida.Level{weida.LevelAccepted}}
		out, err := p.Open(deadline(t), tc.meta)
		must(t, err)
		must(t, out.SendAll([]byte(body)))
		err = out.Cursors().Wait(deadline(t), weida.LevelAccepted, uint64(len(body)))
		if tc.accepted && err != nil || !tc.accepted && !errors.Is(err, weida.ErrReportEnded) {
			t.Errorf("a one-way message with %+v: got %v", tc.meta, err)
		}

		if tc.accepted {
			stored += 2
		}
	}
	w.until("/q", func(st broker.QueueStats) bool { return st.Messages == stored })
}

//go:build !nonats

package natssink

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

var tenAtMost = jetstream.StreamConfig{Discard: jetstream.DiscardNew, MaxMsgs: 10}

func TestDeliveredIsStored(t *testing.T) {
	server := natstest.Start(t, "max_payload: 17MB\n")
	proxy := sinktest.NewProxy(t, "tcp", server.Address)
	js := natstest.Connect(t, server.URL())
	stored := func() []sinktest.Stored { return natstest.Stored(t, js, "S") }
	open := func(t *testing.T, c jetstream.StreamConfig, o Options) *Sink {
		_ = js.DeleteStream(t.Context(), "S") // there is none at first
		c.Name, c.Subjects = "S", []string{"s.>"}
		if _, err := js.CreateStream(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		o.URL, o.Subject = "nats://"+proxy.Address, "s.x"
		return sinktest.Open(t, New, o)
	}
	var plain jetstream.StreamConfig
	t.Run("hostile payloads", func(t *testing.T) { sinktest.WantIntact(t, open(t, plain, Options{}), stored, nil) })
	t.Run("full", func(t *testing.T) { sinktest.WantStoredWhenFull(t, open(t, tenAtMost, Options{}), 1, stored) })
	t.Run("refused on connecting", func(t *testing.T) {
		for reason, c := range map[string]jetstream.StreamConfig{
			"use file storage":      {Storage: jetstream.MemoryStorage},
			"no consumer":           {Retention: jetstream.InterestPolicy},
			"acks before it writes": {PersistMode: jetstream.AsyncPersistMode},
		} {
			b := sinktest.BatchOf("a")
			o := open(t, c, Options{}).Deliver(t.Context(), b)[0]
			if o.Verdict != sinks.Hold || !o.Unsent || !strings.Contains(o.Reason, reason) {
				t.Errorf("%s: %+v", reason, o)
			}
			sinktest.DeliverAll(t, open(t, c, Options{AcceptLoss: true}), b)
		}
	})
	t.Run("sequence 0", func(t *testing.T) { // as a cluster of version 2.10 answers
		_, err := js.Conn().Subscribe("old", func(m *nats.Msg) {
			_ = m.Respond([]byte(`{"stream":"S","seq":0,"duplicate":true}`)) // a failure shows as a timeout
		})
		if err != nil || js.Conn().Flush() != nil {
			t.Fatal(err)
		}
		s := sinktest.Open(t, New, Options{URL: server.URL(), Subject: "old"})
		if o := s.Deliver(t.Context(), sinktest.BatchOf("a"))[0]; o.Verdict != sinks.Retry ||
			!o.Throttled || !strings.Contains(o.Reason, "sequence 0") {
			t.Errorf("%+v", o)
		}
	})
	t.Run("slow link", func(t *testing.T) {
		sinktest.WantPatience(t, proxy, func(d time.Duration) sinks.Sink {
			return open(t, plain, Options{AckTimeout: d})
		}, stored)
	})
	t.Run("lost answers and a crash", func(t *testing.T) {
		crash := func() { server.Kill(); server.Restart() }
		sinktest.WantStoredAfterLostAnswers(t, open(t, plain, Options{}), proxy, crash, stored)
	})
}

func TestDeliveredIsStoredInACluster(t *testing.T) {
	sinktest.Long(t)
	for _, version := range []string{"current", "2.10"} {
		t.Run(version, func(t *testing.T) {
			if version == "2.10" {
				t.Setenv("PATH", strings.TrimSuffix(sinktest.Installed(t, "nats-2.10/bin/nats-server"), "nats-server"))
			}
			nodes := natstest.Cluster(t, 3)
			js := natstest.Connect(t, nodes[0].URL()+","+nodes[1].URL()+","+nodes[2].URL())
			t.Run("full", func(t *testing.T) {
				c := tenAtMost
				c.Name, c.Subjects, c.Replicas, c.Retention = "F", []string{"f"}, 3, jetstream.WorkQueuePolicy
				natstest.AddStream(t, js, c)
				s := sinktest.Open(t, New, Options{URL: nodes[0].URL(), Subject: "f"})
				sinktest.WantStoredWhenFull(t, s, 1, func() []sinktest.Stored { return byNumber(t, js, "F") })
			})
			t.Run("lost answers and a failover", func(t *testing.T) {
				addStream(t, js, jetstream.StreamConfig{Replicas: 3})
				proxy := sinktest.NewProxy(t, "tcp", nodes[0].Address)
				s := sinktest.Open(t, New, Options{URL: "nats://" + proxy.Address, Subject: "s.x"})
				sinktest.WantStoredAfterLostAnswers(t, s, proxy, func() { nodes[leader(t, js)].Kill() },
					func() []sinktest.Stored { return byNumber(t, js, "S") })
			})
		})
	}
}

// byNumber reads a stream without a consumer. A work queue allows no ordered one, and a cluster that has
// lost a node may not create any.
func byNumber(t *testing.T, js jetstream.JetStream, name string) (all []sinktest.Stored) {
	last := natstest.Info(t, js, name).State.LastSeq // waits for a leader
	stream, err := js.Stream(t.Context(), name)
	for i := uint64(1); err == nil && i <= last; i++ {
		var m *jetstream.RawStreamMsg
		if m, err = stream.GetMsg(t.Context(), i); err == nil {
			all = append(all, sinktest.Stored{ID: m.Header.Get(jetstream.MsgIDHeader), Payload: string(m.Data)})
		}
	}
	if err != nil {
		t.Error(err)
	}
	return all
}

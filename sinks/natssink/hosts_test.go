//go:build !nonats

package natssink

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/hangtest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// The client shuffles the servers, so several sinks try.
func TestTheServerAfterOneThatHangsIsReached(t *testing.T) {
	server := natstest.Start(t, "")
	natstest.AddStream(t, natstest.Connect(t, server.URL()), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}})
	o := Options{
		URL:     "nats://" + hangtest.Listen(t) + "," + server.URL(),
		Subject: "s", ConnectTimeout: 4 * time.Second, AckTimeout: 3 * time.Second,
	}
	outcomes := make(chan sinks.Outcome, 8)
	for range cap(outcomes) {
		s := sinktest.Open(t, New, o)
		defer s.Close()
		go func() { outcomes <- s.Deliver(t.Context(), sinktest.Batch("a", 1))[0] }()
	}
	for range cap(outcomes) {
		if o := <-outcomes; o.Verdict != sinks.Delivered {
			t.Errorf("%+v", o)
		}
	}
}

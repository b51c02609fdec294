//go:build !nokafka

package kafkasink

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/hangtest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// The client begins with a random broker, so several sinks try.
func TestTheBrokerAfterOneThatHangsIsReached(t *testing.T) {
	testtier.Full(t)
	o := Options{
		Brokers: hangtest.Listen(t) + "," + hangtest.Listen(t) + "," + fake(t).ListenAddrs()[0],
		Topic:   "s", ConnectTimeout: time.Hour, AckTimeout: 5 * time.Second,
	}
	outcomes := make(chan sinks.Outcome, 4)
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

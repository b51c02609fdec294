package weidasink

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/queue"
)

func ordered(payloads ...string) sinks.Batch {
	b := sinktest.BatchOf(payloads...)
	b.KeepOrder = true
	return b
}

func TestAQueueStoresNothingAfterARecordThatDoesNotFit(t *testing.T) {
	const capacity, ample = 2 << 20, 1 << 30
	for limit, open := range map[string]func(*simulation) (url string, mostBytes int64){
		"max_bytes":        func(s *simulation) (string, int64) { return s.queue(capacity, ample), 0 },
		"max_disk_bytes":   func(s *simulation) (string, int64) { return s.queue(ample, capacity), 0 },
		"max_record_bytes": func(s *simulation) (string, int64) { return s.queue(ample, ample), capacity },
	} {
		t.Run(limit, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				url, mostBytes := open(s)
				sink := s.sink(url)
				sink.set.MaxRecordBytes = mostBytes
				out := sink.Deliver(s.Context(), ordered("a", "b", strings.Repeat("x", capacity+1), "c", "d"))
				failed := out[2].Verdict != sinks.Delivered && !out[2].Unsent
				if out[1].Verdict != sinks.Delivered || !failed || !out[3].Unsent || !out[4].Unsent {
					s.Errorf("outcomes: %+v", out)
				}
				if got := s.contents(url); got != "ab" {
					s.Errorf("the queue has %.20q", got)
				}
			})
		})
	}
}

// contents consumes a queue, and returns the bodies of its messages.
func (s *simulation) contents(url string) string {
	ctx, cancel := context.WithTimeout(s.Context(), 5*time.Second)
	defer cancel()
	o := queue.ConsumerOptions{Runtime: s.runtime(weida.Options{DialFrom: s.network.Listen()})}
	consumer := checked(queue.DialConsumer(ctx, o, url))
	defer consumer.Close()
	var bodies strings.Builder
	for m, err := range consumer.Messages(ctx) {
		if err != nil {
			break
		}
		bodies.Write(m.Body)
		m.Ack()
	}
	return bodies.String()
}

func TestAnOlderReceiverGetsOneRecordOfAnOrderedBatch(t *testing.T) {
	for name, capabilities := range map[string][]uint64{"single messages": nil, "batches": {uplink.TakesRequests}} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, brokerOptions{
				runtime: weida.Options{Capabilities: capabilities},
				handler: func(_ int, r *weida.IncomingRequest, _ []byte) {
					text, isBatch := r.Meta().Extension(uplink.BatchExtension)
					if h, _ := uplink.ParseHeader(text); h.Records > 1 || isBatch != (capabilities != nil) {
						t.Errorf("batch: %t, with %+v", isBatch, h)
					}
					mark := []weida.Extension{{Key: uplink.BatchExtension}}
					_ = r.Respond(t.Context(), weida.Meta{Achieved: weida.Some(weida.LevelStored), Extensions: mark}, nil)
				},
			})
			sink := sinktest.Open(t, New, Options{URL: b.url(), SilenceTimeout: long, ConnectTimeout: long, Timeout: long})
			out := sink.Deliver(t.Context(), ordered("a", "b", "c"))
			if out[0].Verdict != sinks.Delivered || !out[1].Unsent || !out[2].Unsent || len(b.all()) != 1 {
				t.Errorf("after %d requests: %+v", len(b.all()), out)
			}
			if sink.Abilities().KeepsOrderNow() {
				t.Error("the sink still asks for ordered batches")
			}
		})
	}
}

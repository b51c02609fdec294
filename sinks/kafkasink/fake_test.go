//go:build !nokafka

package kafkasink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-agent/weir/internal/test/kafkatest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/setup"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// Checks the verdict for each error that a produce request can return.
func TestErrorVerdicts(t *testing.T) {
	for _, tc := range []struct {
		want sinks.Verdict
		errs []error
	}{
		{sinks.Retry, []error{
			kerr.NotLeaderForPartition, kerr.LeaderNotAvailable, kerr.ReplicaNotAvailable, kerr.RequestTimedOut,
			kerr.NetworkException, kerr.NotEnoughReplicas,
			kerr.NotEnoughReplicasAfterAppend, kerr.KafkaStorageError, kerr.CorruptMessage, kerr.UnknownServerError,
			kerr.BrokerNotAvailable,
			kerr.OutOfOrderSequenceNumber, kerr.UnknownProducerID, kerr.InvalidProducerEpoch,
			kerr.ThrottlingQuotaExceeded, kerr.FencedLeaderEpoch,
			errAckTimeout, errAborted, errors.New("dial tcp"), errNoPartitions,
		}},
		{sinks.Hold, []error{
			kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.InvalidTopicException,
			kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed,
			kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState,
			kerr.UnsupportedVersion, kerr.UnsupportedForMessageFormat,
			kerr.UnsupportedCompressionType, kerr.InvalidRequiredAcks, kerr.PolicyViolation, kerr.InvalidTimestamp,
			kerr.InvalidConfig, kerr.SecurityDisabled,
			&setup.ConfigError{Section: section, Err: errors.New("password_file: no such file")},
		}},
		{sinks.Split, []error{kerr.MessageTooLarge, kerr.RecordListTooLarge}},
		{sinks.Reject, []error{kerr.InvalidRecord}},
		{sinks.Delivered, []error{nil}},
	} {
		for _, err := range tc.errs {
			wrapped := err
			if err != nil {
				wrapped = fmt.Errorf("produce: %w", err)
			}
			o := outcomeOf(wrapped, true)
			if o.Verdict != tc.want || (o.Reason == "") != (err == nil) || o.Isolated {
				t.Errorf("%v: %+v, want %v", err, o, tc.want)
			}
			if brokerErr, ok := errors.AsType[*kerr.Error](err); ok && o.Status != int(brokerErr.Code) {
				t.Errorf("%v: status %d", err, o.Status)
			}
		}
	}
	if o := outcomeOf(kerr.InvalidRecord, false); o.Verdict != sinks.Hold ||
		!strings.Contains(o.Reason, "sink.kafka.key") {
		t.Errorf("without a key: %+v", o)
	}
	for _, err := range []error{kerr.UnsupportedCompressionType, kerr.UnsupportedForMessageFormat} {
		if o := outcomeOf(err, true); !strings.Contains(o.Reason, "sink.kafka.compression") {
			t.Errorf("a refused codec: %+v", o)
		}
	}
}

// fake runs an in-process cluster with the single-partition topic s, for responses that are hard to
// provoke from a real broker.
func fake(t *testing.T, opts ...kfake.Opt) *kfake.Cluster {
	t.Helper()
	c, err := kfake.NewCluster(append(opts, kfake.SeedTopics(1, "s"))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func sinkOf(t *testing.T, c *kfake.Cluster, o Options) *Sink {
	t.Helper()
	o.Brokers, o.Topic, o.Compression = strings.Join(c.ListenAddrs(), ","), "s", "none"
	s := sinktest.Open(t, New, o)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// refuse returns a produce response with the given error code for every partition in req.
func refuse(req kmsg.Request, code int16) kmsg.Response {
	in := req.(*kmsg.ProduceRequest)
	out := in.ResponseKind().(*kmsg.ProduceResponse)
	for _, topic := range in.Topics {
		one := kmsg.NewProduceResponseTopic()
		one.Topic, one.TopicID = topic.Topic, topic.TopicID
		for _, p := range topic.Partitions {
			part := kmsg.NewProduceResponseTopicPartition()
			part.Partition, part.ErrorCode = p.Partition, code
			one.Partitions = append(one.Partitions, part)
		}
		out.Topics = append(out.Topics, one)
	}
	return out
}

// contains reports whether a record in the produce request contains text.
func contains(req kmsg.Request, text string) bool {
	for _, topic := range req.(*kmsg.ProduceRequest).Topics {
		for _, p := range topic.Partitions {
			if bytes.Contains(p.Records, []byte(text)) {
				return true
			}
		}
	}
	return false
}

// refuseMatching makes c respond with code to every produce request that contains text. It returns
// a counter of those requests.
func refuseMatching(c *kfake.Cluster, text string, code int16) *int {
	n := new(int)
	c.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if !contains(req, text) {
			return nil, nil, false
		}
		*n++
		return refuse(req, code), nil, true
	})
	return n
}

// A bad record does not fail records of other batches that share its request.
func TestOneRecordIsAtFault(t *testing.T) {
	for _, brokerErr := range []*kerr.Error{kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord} {
		t.Run(brokerErr.Message, func(t *testing.T) {
			c := fake(t)
			s := sinkOf(t, c, Options{Key: "k"})
			// Stall the first request so that the later records share the next one.
			stalled, resume := make(chan struct{}), make(chan struct{})
			c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
				c.DropControl()
				c.SleepControl(func() {
					close(stalled)
					<-resume
				})
				return nil, nil, false
			})
			refused := refuseMatching(c, `"bad"`, brokerErr.Code)
			batches := []sinks.Batch{sinktest.Batch("first", 1), sinktest.Batch("bad", 1), sinktest.Batch("good", 1)}
			outs := make([][]sinks.Outcome, len(batches))
			var wg sync.WaitGroup
			for i, b := range batches {
				wg.Go(func() { outs[i] = s.Deliver(t.Context(), b) })
				if i == 0 {
					<-stalled
				}
			}
			deadline := time.Now().Add(sinktest.WaitTimeout)
			for s.current.client.BufferedProduceRecords() < int64(len(batches)) {
				if time.Now().After(deadline) {
					t.Errorf("fewer than %d records buffered after %v", len(batches), sinktest.WaitTimeout)
					break
				}
				runtime.Gosched()
			}
			close(resume)
			wg.Wait()
			wantOutcomes(t, outs[0], 1, "", sinks.Delivered)
			wantOutcomes(t, outs[1], 1, brokerErr.Message, sinks.Reject)
			wantOutcomes(t, outs[2], 1, "", sinks.Delivered)
			if *refused < 2 {
				t.Errorf("%d requests were refused: the records did not share one", *refused)
			}
			sinktest.WantStored(t, kafkatest.At(t, c.ListenAddrs()[0]).Stored("s"), batches[0], batches[2])
		})
	}
}

// A batch with an invalid record is rejected without Isolated, so the drain searches for the
// record.
func TestInvalidAmongOthers(t *testing.T) {
	c := fake(t)
	refuseMatching(c, `"n":2`, kerr.InvalidRecord.Code)
	s := sinkOf(t, c, Options{Key: "k", BatchMaxBytes: 1 << 20})
	for _, o := range s.Deliver(t.Context(), sinktest.Batch("b", 4))[1:] {
		if o.Verdict != sinks.Reject && o.Verdict != sinks.Delivered || o.Isolated {
			t.Errorf("%+v", o)
		}
	}
}

// A broker may find every record invalid, so the drain must compare before it dead-letters one.
func TestInvalidRecordAloneIsNotIsolated(t *testing.T) {
	c := fake(t)
	refuseMatching(c, `"n":`, kerr.InvalidRecord.Code)
	s := sinkOf(t, c, Options{Key: "k"})
	if o := s.Deliver(t.Context(), sinktest.Batch("b", 1))[0]; o.Verdict != sinks.Reject || o.Isolated {
		t.Errorf("got %+v, want a rejection without Isolated", o)
	}
}

// The client retries transient errors itself, without creating duplicates.
func TestTransientErrors(t *testing.T) {
	for _, brokerErr := range []*kerr.Error{kerr.NotEnoughReplicas, kerr.RequestTimedOut, kerr.KafkaStorageError} {
		t.Run(brokerErr.Message, func(t *testing.T) {
			c := fake(t)
			c.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error,
				bool,
			) {
				return refuse(req, brokerErr.Code), nil, true
			})
			s := sinkOf(t, c, Options{})
			b := sinktest.Batch("b", 10)
			wantOutcomes(t, s.Deliver(t.Context(), b), 10, "", sinks.Delivered)
			if n := sinktest.WantStored(t, kafkatest.At(t, c.ListenAddrs()[0]).Stored("s"), b); n != 0 {
				t.Errorf("%d duplicates", n)
			}
		})
	}
}

// A persistent error is reported with the broker's message, and delivery resumes once it clears.
func TestPersistentErrors(t *testing.T) {
	for _, tc := range []struct {
		brokerErr *kerr.Error
		want      sinks.Verdict
	}{
		{kerr.NotEnoughReplicas, sinks.Retry},
		{kerr.UnknownServerError, sinks.Retry},
		{kerr.CorruptMessage, sinks.Retry},
		{kerr.TopicAuthorizationFailed, sinks.Hold},
		{kerr.UnsupportedCompressionType, sinks.Hold},
		{kerr.UnknownTopicID, sinks.Hold},
	} {
		t.Run(tc.brokerErr.Message, func(t *testing.T) {
			t.Parallel() // most of the time is spent in backoff
			c := fake(t)
			var mu sync.Mutex
			fixed := false
			c.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				mu.Lock()
				defer mu.Unlock()
				if fixed {
					return nil, nil, false
				}
				return refuse(req, tc.brokerErr.Code), nil, true
			})
			s := sinkOf(t, c, Options{})
			b := sinktest.Batch("b", 3)
			wantOutcomes(t, s.Deliver(t.Context(), b), 3, tc.brokerErr.Message, tc.want)
			mu.Lock()
			fixed = true
			mu.Unlock()
			wantOutcomes(t, s.Deliver(t.Context(), b), 3, "", sinks.Delivered)
		})
	}
}

// An ack that arrives after the context is canceled is ignored.
func TestLateAck(t *testing.T) {
	c := fake(t)
	s := sinkOf(t, c, Options{})
	var cancel context.CancelFunc
	c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		cancel()
		return nil, nil, false // handle the request normally
	})
	ctx, end := context.WithCancel(t.Context())
	defer end()
	a := newResults(ctx, 2)
	a.set(0, nil)
	end()
	a.set(1, nil)
	if got := a.take(); got[0] != nil || !errors.Is(got[1], context.Canceled) {
		t.Errorf("one ack before the end and one after it: %v", got)
	}
	ctx, end = context.WithCancel(t.Context())
	defer end()
	cancel = end
	b := sinktest.Batch("b", 3)
	wantOutcomes(t, s.Deliver(ctx, b), 3, "context canceled", sinks.Retry)
	interrupted := s.current
	wantOutcomes(t, s.Deliver(t.Context(), b), 3, "", sinks.Delivered)
	wantNothingLeft(t, s, interrupted)
}

// cuttable is a listener that can close all connections it has accepted.
type cuttable struct {
	net.Listener
	mu  sync.Mutex
	all []net.Conn // guarded by mu
}

func (l *cuttable) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, c)
	return c, err
}

func (l *cuttable) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.all {
		c.Close()
	}
	l.all = nil
}

// Losing the connection before the response creates no duplicates, because the broker recognizes
// the resent sequence number.
func TestLostResponse(t *testing.T) {
	l := new(cuttable)
	c := fake(t, kfake.NumBrokers(1), kfake.ListenFn(func(network, address string) (net.Listener, error) {
		var err error
		l.Listener, err = net.Listen(network, address)
		return l, err
	}))
	s := sinkOf(t, c, Options{})
	first := sinktest.Batch("first", 1)
	wantOutcomes(t, s.Deliver(t.Context(), first), 1, "", sinks.Delivered)
	requests := 0
	c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if requests++; requests == 1 {
			l.cut() // the request is still processed
		}
		return nil, nil, false
	})
	b := sinktest.Batch("b", 10)
	wantOutcomes(t, s.Deliver(t.Context(), b), 10, "", sinks.Delivered)
	if requests < 2 {
		t.Errorf("%d requests: no response was lost", requests)
	}
	if n := sinktest.WantStored(t, kafkatest.At(t, c.ListenAddrs()[0]).Stored("s"), first, b); n != 0 {
		t.Errorf("%d duplicates", n)
	}
}

// Delivery follows leader changes without extra attempts or duplicates.
func TestLeaderMoves(t *testing.T) {
	c := fake(t, kfake.NumBrokers(3))
	s := sinkOf(t, c, Options{})
	var all []sinks.Batch
	for i := range 12 {
		if err := c.MoveTopicPartition("s", 0, int32(i%3)); err != nil {
			t.Fatal(err)
		}
		b := sinktest.Batch(fmt.Sprint(i), 10)
		all = append(all, b)
		wantOutcomes(t, s.Deliver(t.Context(), b), 10, "", sinks.Delivered)
	}
	if n := sinktest.WantStored(t, kafkatest.At(t, strings.Join(c.ListenAddrs(), ",")).Stored("s"), all...); n != 0 {
		t.Errorf("%d duplicates", n)
	}
}

// A client that was denied a producer id is replaced, because it would fail forever.
func TestProducerIsRefused(t *testing.T) {
	c := fake(t)
	c.ControlKey(int16(kmsg.InitProducerID), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return resp, nil, true
	})
	s := sinkOf(t, c, Options{})
	b := sinktest.Batch("b", 3)
	out := s.Deliver(t.Context(), b)
	wantOutcomes(t, out, 3, "", sinks.Hold)
	if !strings.Contains(out[0].Reason, "CLUSTER_AUTHORIZATION_FAILED") {
		t.Errorf("reason %q", out[0].Reason)
	}
	wantOutcomes(t, s.Deliver(t.Context(), b), 3, "", sinks.Delivered)
}

// An unsupported SASL mechanism holds delivery.
func TestMechanismIsUnknown(t *testing.T) {
	c := fake(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "u", "pass-word"))
	c.ControlKey(int16(kmsg.SASLHandshake), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
		resp.ErrorCode, resp.SupportedMechanisms = kerr.UnsupportedSaslMechanism.Code, []string{"GSSAPI"}
		return resp, nil, true
	})
	s := sinkOf(t, c, Options{SASL: SASLPlain, Username: "u", PasswordFile: sinktest.File(t, "pass-word")})
	wantOutcomes(t, s.Deliver(t.Context(), sinktest.Batch("b", 1)), 1, "UNSUPPORTED_SASL_MECHANISM", sinks.Hold)
}

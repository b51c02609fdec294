//go:build !nokafka

package kafkasink

import (
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/weir-agent/weir/internal/test/kafkatest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/recoverytest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// acls changes the permissions of kafkatest.Reader, who has none at first.
type acls struct {
	t           *testing.T
	admin, user *kgo.Client
}

func newACLs(t *testing.T, b broker) acls {
	login := plain.Auth{User: kafkatest.Reader, Pass: kafkatest.Password}.AsMechanism()
	return acls{t, kafkatest.At(t, b.Address).Client(), kafkatest.At(t, b.Login).Client(kgo.SASL(login))}
}

// allow permits an operation on a topic. WRITE implies DESCRIBE.
func (a acls) allow(topic string, operation kmsg.ACLOperation) {
	req := kmsg.NewPtrCreateACLsRequest()
	req.Creations = []kmsg.CreateACLsRequestCreation{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: topic,
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:" + kafkatest.Reader, Host: "*",
		Operation: operation, PermissionType: kmsg.ACLPermissionTypeAllow,
	}}
	resp, err := req.RequestWith(a.t.Context(), a.admin)
	if err != nil || resp.Results[0].ErrorCode != 0 {
		a.t.Fatalf("allow %v on %s: %v, %+v", operation, topic, err, resp)
	}
	a.await(topic, operation, true)
}

func (a acls) withdraw(topic string, operation kmsg.ACLOperation) {
	req := kmsg.NewPtrDeleteACLsRequest()
	req.Filters = []kmsg.DeleteACLsRequestFilter{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &topic,
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Operation:           operation, PermissionType: kmsg.ACLPermissionTypeAllow,
	}}
	resp, err := req.RequestWith(a.t.Context(), a.admin)
	if err != nil || len(resp.Results[0].MatchingACLs) != 1 {
		a.t.Fatalf("withdraw %v on %s: %v, %+v", operation, topic, err, resp)
	}
	a.await(topic, operation, false)
}

// await waits until the broker applies a change, which it has already acknowledged.
func (a acls) await(topic string, operation kmsg.ACLOperation, want bool) {
	for deadline := time.Now().Add(sinktest.WaitTimeout); time.Now().Before(deadline); {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		req.IncludeTopicAuthorizedOperations = true
		resp, err := req.RequestWith(a.t.Context(), a.user)
		if err != nil {
			a.t.Fatal(err)
		}
		found := resp.Topics[0]
		allowed := found.ErrorCode == 0 && found.AuthorizedOperations&(1<<operation) != 0
		if allowed == want {
			return
		}
	}
	a.t.Fatalf("the permission for %v on %s has not changed", operation, topic)
}

// refreshMetadata does what a client does every five minutes. A first record for any topic makes it look up all its
// topics, and unlike ForceMetadataRefresh, the caller can wait for that.
func refreshMetadata(t *testing.T, s *Sink) {
	err := s.current.client.ProduceSync(t.Context(), &kgo.Record{Topic: recoverytest.Name()}).FirstErr()
	if !isTopicError(err) {
		t.Errorf("a record for a topic that does not exist: %v", err)
	}
}

func testRecovery(t *testing.T, b broker) {
	const write = kmsg.ACLOperationWrite
	faults := map[string]func(a acls, f *recoverytest.Fixture){
		"every permission withdrawn": func(a acls, f *recoverytest.Fixture) {
			f.Break = func() { a.withdraw(f.Target, write) }
			f.Restore = func() { a.allow(f.Target, write) }
		},
		"only WRITE withdrawn": func(a acls, f *recoverytest.Fixture) {
			a.allow(f.Target, kmsg.ACLOperationDescribe)
			f.Break = func() { a.withdraw(f.Target, write) }
			f.Restore = func() { a.allow(f.Target, write) }
		},
		"topic created again with fewer partitions": func(_ acls, f *recoverytest.Fixture) {
			f.Drops = true
			f.Break = func() { b.DeleteTopic(f.Target) }
			f.Restore = func() { b.AddTopic(f.Target, 1) }
		},
	}
	for name, fault := range faults {
		for _, targets := range []string{"one topic", "topic from a field"} {
			t.Run(name+"/"+targets, func(t *testing.T) {
				recoverytest.Run(t, func(t *testing.T) recoverytest.Fixture {
					a := newACLs(t, b)
					add := func() string {
						topic := recoverytest.Name()
						b.AddTopic(topic, 2)
						a.allow(topic, write)
						return topic
					}
					f := recoverytest.Fixture{Target: add(), Stored: b.Stored}
					o := Options{
						Brokers: b.Login, Topic: f.Target, SASL: SASLPlain, Username: kafkatest.Reader,
						PasswordFile: sinktest.File(t, kafkatest.Password),
					}
					if targets != "one topic" {
						f.Other = add()
						o.Topic = "{.to}"
					}
					s := sinktest.Open(t, New, o)
					f.Sink = s
					f.Idle = func() { refreshMetadata(t, s) }
					fault(a, &f)
					return f
				})
			})
		}
	}
}

// sequence is what a broker deduplicates a batch by.
type sequence struct {
	producer  int64
	epoch     int16
	partition int32
	first     int32
}

// watchSequences fails the test if c gets different batches with the same sequence. c must have only one topic.
func watchSequences(t *testing.T, c *kfake.Cluster) {
	var seen sync.Map
	c.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		for _, p := range req.(*kmsg.ProduceRequest).Topics[0].Partitions {
			var batch kmsg.RecordBatch
			if batch.ReadFrom(p.Records) != nil { // the client has failed the batch before it wrote the request
				continue
			}
			key := sequence{batch.ProducerID, batch.ProducerEpoch, p.Partition, batch.FirstSequence}
			earlier, _ := seen.LoadOrStore(key, string(batch.Records))
			if earlier != string(batch.Records) {
				t.Errorf("two batches have the sequence %+v", key)
			}
		}
		return nil, nil, false
	})
}

// refuseTopic returns a metadata response with the given error code for every topic in req.
func refuseTopic(c *kfake.Cluster, req kmsg.Request, code int16) kmsg.Response {
	in := req.(*kmsg.MetadataRequest)
	out := in.ResponseKind().(*kmsg.MetadataResponse)
	address := netip.MustParseAddrPort(c.ListenAddrs()[0])
	out.Brokers = []kmsg.MetadataResponseBroker{{Host: address.Addr().String(), Port: int32(address.Port())}}
	for _, topic := range in.Topics {
		out.Topics = append(out.Topics, kmsg.MetadataResponseTopic{Topic: topic.Topic, ErrorCode: code})
	}
	return out
}

// Whichever request reveals an error, and whether or not the client has sent the batch that then fails, a later batch
// gets a sequence of its own.
func TestSequenceNumbersAreNeverReused(t *testing.T) {
	type fault struct {
		err        *kerr.Error
		inMetadata bool // as well as in the response to a produce request
	}
	for _, f := range []fault{
		{kerr.TopicAuthorizationFailed, true},
		{kerr.InvalidTopicException, true},
		{kerr.UnknownTopicOrPartition, true},
		{kerr.TopicAuthorizationFailed, false},
		{kerr.UnknownTopicID, false},
		{kerr.InconsistentTopicID, false},
		{kerr.UnknownServerError, false},
		{kerr.InvalidTimestamp, false},
	} {
		t.Run(fmt.Sprintf("%s, in metadata %t", f.err.Message, f.inMetadata), func(t *testing.T) {
			t.Parallel() // most of the time is spent in backoff
			c := fake(t, kfake.NumBrokers(1))
			watchSequences(t, c)
			var broken atomic.Bool
			c.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				switch key := kmsg.Key(req.Key()); {
				case broken.Load() && key == kmsg.Produce:
					return refuse(req, f.err.Code), nil, true
				case broken.Load() && key == kmsg.Metadata && f.inMetadata:
					return refuseTopic(c, req, f.err.Code), nil, true
				}
				return nil, nil, false
			})
			s := sinkOf(t, c, Options{})
			before := sinktest.Batch("before", 1)
			refused := sinktest.Batch("refused", 1)
			after := sinktest.Batch("after", 1)
			sinktest.DeliverAll(t, s, before)
			broken.Store(true)
			if f.inMetadata {
				refreshMetadata(t, s)
			}
			if o := s.Deliver(t.Context(), refused)[0]; o.Verdict == sinks.Delivered {
				t.Fatal("a refused record is reported as delivered")
			}
			broken.Store(false)
			sinktest.DeliverAll(t, s, after)
			sinktest.DeliverAll(t, s, refused)
			sinktest.WantStored(t, kafkatest.At(t, c.ListenAddrs()[0]).Stored("s"), before, after, refused)
		})
	}
}

// Replacing the client interrupts the batches for other topics, and the broker remembers each producer for a day. A
// topic that stays unusable must therefore not replace it again and again.
func TestAnUnusableTopicKeepsTheClient(t *testing.T) {
	c := fake(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "denied"))
	refuseMatching(c, `"to":"denied"`, kerr.TopicAuthorizationFailed.Code)
	s := sinktest.Open(t, New, Options{Brokers: c.ListenAddrs()[0], Topic: "{.to}", Compression: "none"})
	deliver := func(topic string) sinks.Outcome {
		return s.Deliver(t.Context(), sinktest.BatchOf(fmt.Sprintf(`{"to":%q}`, topic)))[0]
	}
	deliver("s")
	first := s.current
	for range 3 {
		for _, topic := range []string{"missing", "denied"} {
			if o := deliver(topic); o.Verdict != sinks.Hold {
				t.Errorf("%s: %+v", topic, o)
			}
		}
		if o := deliver("s"); o.Verdict != sinks.Delivered {
			t.Errorf("another topic: %+v", o)
		}
	}
	if s.current != first {
		t.Error("the client was replaced")
	}
}

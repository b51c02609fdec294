package connector

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/internal/connectors/foreign"
)

type kafkaRemote struct {
	topic   string
	group   string
	options []kgo.Opt
	client  *kgo.Client
}

// mechanisms maps the values of Login.SASL to SASL mechanisms.
var mechanisms = map[string]func(user, password string) sasl.Mechanism{
	"": usePlain, "plain": usePlain,
	"scram-sha-256": func(user, password string) sasl.Mechanism {
		return scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	},
	"scram-sha-512": func(user, password string) sasl.Mechanism {
		return scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
	},
}

func usePlain(user, password string) sasl.Mechanism {
	return plain.Auth{User: user, Pass: password}.AsMechanism()
}

func openKafka(ctx context.Context, a *Address, name string) (Remote, error) {
	options := []kgo.Opt{
		kgo.ClientID(name), kgo.SeedBrokers(a.host), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.DisableClientMetrics(),
		kgo.UnknownTopicRetries(2), kgo.ProducerLinger(0),
	}
	if a.tls != nil {
		options = append(options, kgo.DialTLSConfig(a.tls))
	}
	if a.user != "" {
		options = append(options, kgo.SASL(mechanisms[a.sasl](a.user, a.password)))
	}
	client, err := kgo.NewClient(append(options, kgo.DefaultProduceTopic(a.name))...)
	if err != nil {
		return nil, err
	}
	if err := client.Ping(ctx); err != nil {
		client.Close()
		return nil, err
	}
	return &kafkaRemote{topic: a.name, group: name, options: options, client: client}, nil
}

func (r *kafkaRemote) Send(ctx context.Context, m *Message) error {
	out := &kgo.Record{Value: m.Body}
	m.headers(func(key, value string) {
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: key, Value: []byte(value)})
	})
	if m.ContentType != "" {
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: "content-type", Value: []byte(m.ContentType)})
	}
	err := r.client.ProduceSync(ctx, out).FirstErr()
	answer, _ := errors.AsType[*kerr.Error](err)
	switch answer {
	case kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord:
		return fmt.Errorf("%w for %s: %w", foreign.ErrRefused, r.topic, err)
	case kerr.UnknownTopicOrPartition, kerr.TopicAuthorizationFailed:
		return fmt.Errorf("%w for %s: %w", foreign.ErrBusy, r.topic, err)
	}
	return err
}

func (r *kafkaRemote) Receive(
	ctx context.Context, subscribed func(), handle func(context.Context, *Message) error,
) error {
	// With a static instance id, the queue's next owner replaces this group member immediately
	// instead of waiting for its session to time out.
	client, err := kgo.NewClient(append(r.options, kgo.ConsumerGroup(r.group), kgo.InstanceID(r.group),
		kgo.ConsumeTopics(r.topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { subscribed() }))...)
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	for {
		fetches := client.PollRecords(ctx, inFlight)
		if err := fetches.Err0(); err != nil {
			return err
		}
		work, handleCtx := errgroup.WithContext(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { work.Go(func() error { return err }) })
		fetches.EachRecord(func(in *kgo.Record) { work.Go(func() error { return handle(handleCtx, fromRecord(in)) }) })
		if err := work.Wait(); err != nil {
			return err
		}
		if err := client.CommitRecords(ctx, fetches.Records()...); err != nil {
			return err
		}
		client.AllowRebalance()
	}
}

func fromRecord(in *kgo.Record) *Message {
	headers := map[string]string{}
	for _, h := range in.Headers {
		headers[h.Key] = string(h.Value)
	}
	m := &Message{ContentType: headers["content-type"], Body: in.Value}
	m.setTopic(headers[topicHeader])
	m.setID(headers[idHeader], in.Topic, strconv.Itoa(int(in.Partition)), strconv.FormatInt(in.Offset, 10),
		in.Timestamp.String())
	return m
}

func (r *kafkaRemote) Close() { r.client.Close() }

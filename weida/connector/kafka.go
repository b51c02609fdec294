package connector

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/weida/internal/foreign"
)

const (
	// largeBytes is the size above which a message may not fit the client's default batch of 1 MB.
	largeBytes = 990_000
	// maxRecordBytes stays below a Kafka broker's default request limit of 100 MiB.
	maxRecordBytes = 96 << 20
)

type kafkaRemote struct {
	topic   string
	group   string
	options []kgo.Opt
	client  *kgo.Client
	abort   context.CancelFunc // ends the requests of all clients

	// large sends one large message at a time, so that the topic's own size limit decides about it. With such a
	// limit on client, batches of small messages would exceed the topic's.
	large     *kgo.Client
	largeTurn sync.Mutex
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

func openKafka(ctx context.Context, a *foreign.Address, mechanism, name string) (Remote, error) {
	running, abort := context.WithCancel(context.Background())
	options := []kgo.Opt{
		kgo.ClientID(name), kgo.SeedBrokers(a.Hosts...), kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.DisableClientMetrics(), kgo.WithContext(running), kgo.DefaultProduceTopic(a.Name),
		kgo.UnknownTopicRetries(2), kgo.ProducerLinger(0),
	}
	if a.TLS != nil {
		options = append(options, kgo.Dialer(tlsDialer(a)))
	}
	if a.User != "" {
		options = append(options, kgo.SASL(mechanisms[mechanism](a.User, a.Password)))
	}
	r := &kafkaRemote{topic: a.Name, group: name, options: options, abort: abort}
	var err error
	r.client, err = kgo.NewClient(options...)
	if err == nil {
		r.large, err = kgo.NewClient(append(options, kgo.ProducerBatchMaxBytes(maxRecordBytes))...)
	}
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, time.Duration(len(a.Hosts))*foreign.ConnectTimeout)
		defer cancel()
		defer context.AfterFunc(ctx, abort)()
		err = r.client.Ping(ctx)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// tlsDialer accepts a certificate for the broker's own name, or for the first host of the address, since some
// clusters share one certificate.
func tlsDialer(a *foreign.Address) func(ctx context.Context, network, host string) (net.Conn, error) {
	return func(ctx context.Context, network, host string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, foreign.ConnectTimeout)
		defer cancel()
		conn, err := (&tls.Dialer{Config: a.TLSFor(host)}).DialContext(ctx, network, host)
		if _, otherName := errors.AsType[x509.HostnameError](err); otherName {
			return (&tls.Dialer{Config: a.TLSFor(a.Hosts[0])}).DialContext(ctx, network, host)
		}
		return conn, err
	}
}

// produce is like ProduceSync, which ignores ctx once the record is in flight.
func (r *kafkaRemote) produce(ctx context.Context, record *kgo.Record) error {
	client := r.client
	if len(record.Value) > largeBytes {
		r.largeTurn.Lock()
		defer r.largeTurn.Unlock()
		client = r.large
	}
	result := make(chan error, 1)
	client.Produce(ctx, record, func(_ *kgo.Record, err error) { result <- err })
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *kafkaRemote) Send(ctx context.Context, m *Message) error {
	out := &kgo.Record{Value: m.Body}
	m.headers(func(key, value string) {
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: key, Value: []byte(value)})
	})
	if m.ContentType != "" {
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: "content-type", Value: []byte(m.ContentType)})
	}
	err := r.produce(ctx, out)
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
		kgo.BlockRebalanceOnPoll(), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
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
	m.setID(headers[idHeader], headers[checkHeader],
		in.Topic, strconv.Itoa(int(in.Partition)), strconv.FormatInt(in.Offset, 10), in.Timestamp.String())
	return m
}

func (r *kafkaRemote) Close() {
	r.abort()
	for _, client := range []*kgo.Client{r.client, r.large} {
		if client != nil {
			client.Close()
		}
	}
}

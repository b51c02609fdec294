//go:build !nokafka

package kafkasink

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-agent/weir/sinks/internal/patience"
	"github.com/weir-agent/weir/sinks/setup"
)

const (
	// recordTries is how many times the client tries a record on transient errors before it reports
	// the failure to the drain.
	recordTries = 8
	// unknownTries is how many times the client retries when a known topic is reported missing, as
	// happens briefly on a broker that has just started.
	unknownTries = 2
	// The backoff doubles with each failure, from minBackoff up to maxBackoff.
	minBackoff = 50 * time.Millisecond
	maxBackoff = time.Second
	// metadataMinAge is the minimum interval between lookups of partition leaders.
	metadataMinAge = 250 * time.Millisecond
	// maxBufferedBytes bounds the unacked keys, payloads and headers across all batches. The
	// largest allowed record fits.
	maxBufferedBytes = 2 * batchMaxBytesLimit
)

var (
	errNoPartitions = errors.New("the topic has no partitions")
	errAborted      = errors.New("the connection was aborted")
)

// producer is one Kafka client, with its connections, producer id and buffered records. It cannot
// be used after abort.
//
// A broker acks a batch without storing it if it has seen its producer id, epoch and sequence numbers. The client never
// repeats those for other records: it raises the epoch whenever it gives up a batch that it has sent. The exception is
// a topic that is purged from the client, whose sequence numbers restart at 0 in the same epoch. So no topic is ever
// purged. If the client's state for a topic is useless, the whole producer is replaced; see recoverTopic.
type producer struct {
	opts      *Options
	client    *kgo.Client
	conns     *setup.Conns
	seedOnce  sync.Once // for dropHangingSeeds
	abortOnce sync.Once
	done      chan struct{} // closed once the client has stopped and dropped its buffers

	mu      sync.Mutex
	topics  map[string]topicState // guarded by mu
	dialErr error                 // result of the latest connection attempt; guarded by mu
}

// topicState is how far a producer has got with a topic. It only increases.
type topicState uint8

const (
	topicUnchecked topicState = iota
	topicFound                // checkTopic has succeeded
	topicWritten              // a record has been acked
)

var _ kgo.HookBrokerConnect = (*producer)(nil)

// open creates a producer, which connects on demand.
func (s *Sink) open() (*producer, error) {
	p := &producer{
		opts: &s.opts, conns: setup.NewConns(s.opts.ConnectTimeout), done: make(chan struct{}),
		topics: map[string]topicState{},
	}
	opts := []kgo.Opt{
		kgo.ClientID("weir"), kgo.SeedBrokers(s.opts.seeds()...), kgo.Dialer(p.dial), kgo.WithHooks(p),
		kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(metadataMinAge), kgo.RetryBackoffFn(backoff),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.RecordRetries(recordTries), kgo.UnknownTopicRetries(unknownTries),
		kgo.ProducerLinger(0),
		kgo.ProducerBatchMaxBytes(int32(s.opts.BatchMaxBytes)), kgo.MaxBufferedRecords(s.opts.MaxPending),
		kgo.MaxBufferedBytes(maxBufferedBytes),
		kgo.ProducerBatchCompression(codec(s.opts.Compression)),
	}
	if s.opts.Partition == PartitionSticky {
		opts = append(opts, kgo.RecordPartitioner(newByKey()))
	} else {
		opts = append(opts, kgo.RecordPartitioner(kgo.BasicConsistentPartitioner(func(string) func(*kgo.Record,
			int) int {
			return func(r *kgo.Record, n int) int { return int(r.Partition) % n }
		})))
	}
	mechanism, err := s.opts.mechanism(p.conns)
	if err != nil {
		return nil, err
	}
	if mechanism != nil {
		opts = append(opts, kgo.SASL(mechanism))
	}
	if p.client, err = kgo.NewClient(opts...); err != nil {
		return nil, fmt.Errorf("kafkasink: %w", err)
	}
	return p, nil
}

func backoff(failures int) time.Duration {
	return min(minBackoff<<min(failures, 10), maxBackoff)
}

func codec(name string) kgo.CompressionCodec {
	switch name {
	case "lz4":
		return kgo.Lz4Compression()
	case "zstd":
		return kgo.ZstdCompression()
	case "gzip":
		return kgo.GzipCompression()
	case "none":
		return kgo.NoCompression()
	}
	return kgo.SnappyCompression()
}

// dial connects to a broker, with TLS if configured.
func (p *producer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, p.opts.ConnectTimeout)
	defer cancel()
	conn, err := p.conns.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if conn = patience.Conn(conn); !p.opts.TLS && !p.opts.tlsFiles().Set() {
		return conn, nil
	}
	config, err := p.opts.tlsFiles().Config()
	if err != nil {
		return nil, errors.Join(&setup.ConfigError{Section: section, Err: err}, conn.Close())
	}
	if config.ServerName, _, err = net.SplitHostPort(address); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // the handshake error is more useful
		return nil, err
	}
	return secure, nil
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (p *producer) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	p.mu.Lock()
	p.dialErr = err
	p.mu.Unlock()
}

// abort closes the client and drops its buffered records, interrupting requests in flight. Nothing
// is sent after it returns.
func (p *producer) abort() {
	p.abortOnce.Do(func() {
		p.conns.Close()
		p.client.Close()
		close(p.done)
	})
	<-p.done
}

// aborted reports whether abort has completed.
func (p *producer) aborted() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// rootCause explains an error caused by cancellation, abort or exhausted retries: it returns that
// cause together with the last connection error, if any. It returns other errors unchanged.
func (p *producer) rootCause(ctx context.Context, err error) error {
	cause := err
	switch {
	case ctx.Err() != nil:
		cause = context.Cause(ctx)
	case errors.Is(err, kgo.ErrClientClosed), errors.Is(err, errAborted):
		cause = errAborted
	case !errors.Is(err, kgo.ErrRecordRetries):
		return err
	}
	p.mu.Lock()
	dialErr := p.dialErr
	p.mu.Unlock()
	if dialErr == nil || isAny(dialErr, setup.ErrClosed, kgo.ErrClientClosed, net.ErrClosed, context.Canceled) {
		return cause
	}
	return fmt.Errorf("%w: %w", cause, dialErr)
}

// checkTopic checks that the topic exists, because the client would otherwise wait for it to
// appear. A success is cached.
func (p *producer) checkTopic(ctx context.Context, topic string) error {
	if p.stateOf(topic) != topicUnchecked {
		return nil
	}
	one := kmsg.NewMetadataRequestTopic()
	one.Topic = kmsg.StringPtr(topic)
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = append(req.Topics, one)
	req.AllowAutoTopicCreation = false
	resp, err := req.RequestWith(ctx, p.client)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 {
		return errNoPartitions
	}
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil {
		return err
	}
	if len(resp.Topics[0].Partitions) == 0 {
		return errNoPartitions
	}
	p.advance(topic, topicFound)
	return nil
}

func (p *producer) stateOf(topic string) topicState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.topics[topic]
}

func (p *producer) advance(topic string, to topicState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.topics[topic] = max(p.topics[topic], to)
}

// noteResults updates the topics of a batch. The topics with an error in missing were never given to the client.
func (p *producer) noteResults(records []*kgo.Record, errs []error, missing map[string]error) {
	written, failed := map[string]bool{}, map[string]error{}
	for i, r := range records {
		switch {
		case errs[i] == nil:
			written[r.Topic] = true
		case isTopicError(errs[i]) && missing[r.Topic] == nil:
			failed[r.Topic] = errs[i]
		}
	}
	for topic := range written {
		p.advance(topic, topicWritten)
	}
	for topic, err := range failed {
		p.recoverTopic(topic, err)
	}
}

// recoverTopic lets a later batch succeed after the client has failed a record with a topic error. Left alone, the
// client would keep a denial for minutes, and never accept a topic that was created again.
//
// It usually aborts p, which interrupts the batches for other topics. That happens once for each change on the broker,
// because checkTopic keeps a missing or hidden topic away from the next producer. A topic that the user may describe
// but not write passes that check every time, so its denial only refreshes the metadata.
func (p *producer) recoverTopic(topic string, err error) {
	alwaysDenied := errors.Is(err, kerr.TopicAuthorizationFailed) && p.stateOf(topic) != topicWritten
	if alwaysDenied {
		p.client.ForceMetadataRefresh()
		return
	}
	p.abort()
}

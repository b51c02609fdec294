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
type producer struct {
	opts      *Options
	client    *kgo.Client
	conns     *setup.Conns
	abortOnce sync.Once
	done      chan struct{} // closed once the client has stopped and dropped its buffers

	mu      sync.Mutex
	known   map[string]bool // topics known to exist; guarded by mu
	dialErr error           // result of the latest connection attempt; guarded by mu
}

var _ kgo.HookBrokerConnect = (*producer)(nil)

// open creates a producer, which connects on demand.
func (s *Sink) open() (*producer, error) {
	p := &producer{
		opts: &s.opts, conns: setup.NewConns(s.opts.ConnectTimeout), done: make(chan struct{}),
		known: map[string]bool{},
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
	if s.opts.Partition != PartitionSticky {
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
	p.mu.Lock()
	known := p.known[topic]
	p.mu.Unlock()
	if known {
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
	p.mu.Lock()
	p.known[topic] = true
	p.mu.Unlock()
	return nil
}

// forget drops the topic's cached metadata and buffered records.
func (p *producer) forget(topic string) {
	p.mu.Lock()
	delete(p.known, topic)
	p.mu.Unlock()
	p.client.PurgeTopicsFromProducing(topic)
}

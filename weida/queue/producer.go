package queue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/wire"
)

const (
	defaultSendTimeout = 30 * time.Second
	maxLabelBytes      = 256
)

var errNoConfirm = errors.New("the reply is not a confirm; check that the address names a queue")

// ProducerOptions configures a Producer. The zero value connects anonymously to addresses that pin a key.
type ProducerOptions struct {
	// TLS holds the producer's key, and the brokers that it trusts besides those pinned in its addresses.
	TLS weida.ClientTLS
	// Runtime is needed for web:// and in-process addresses, logging and other limits. The caller shuts it
	// down. If it is nil, the producer has its own.
	Runtime *weida.Runtime
}

// Producer sends messages to a queue. It is safe for concurrent use, and concurrent sends share the
// broker's disk syncs.
type Producer struct {
	client    *client
	requester *weida.Requester
}

// DialProducer connects to a queue at 1 to 64 addresses. It returns once one is connected, and fails if
// none can be reached. ctx limits only this call. The caller must close the producer.
func DialProducer(ctx context.Context, o ProducerOptions, addresses ...string) (*Producer, error) {
	client, err := newClient(o.Runtime, addresses)
	if err != nil {
		return nil, err
	}
	p := &Producer{client: client, requester: client.runtime.Requester(o.TLS)}
	if err := client.connectAny(ctx, p.requester.Connect); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

// Send returns once the broker has confirmed m, with the level that m reached: weida.LevelAccepted in a
// memory-only queue, weida.LevelStored or weida.LevelReplicated. It does not retain m.Body.
//
// While the broker is unreachable or the queue is full, Send retries until ctx is done, or for 30 seconds
// if ctx has no deadline. If the error matches weida.ErrIndeterminate, the message may be in the queue.
// After any other error it is not.
func (p *Producer) Send(ctx context.Context, m Message) (weida.Level, error) {
	meta, err := header(m)
	if err != nil {
		return 0, err
	}
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultSendTimeout)
		defer cancel()
	}
	inDoubt := false
	for backoff := firstBackoff; ; backoff = min(2*backoff, maxBackoff) {
		level, sent, err := p.attempt(ctx, meta, m.Body)
		if err == nil {
			return level, nil
		}
		if sent && !weida.IsDefinite(err) {
			inDoubt = true
		}
		if !permanent(err) && pause(ctx, backoff) {
			continue
		}
		if ended := context.Cause(ctx); ended != nil && !errors.Is(err, ended) {
			err = fmt.Errorf("%w; last attempt: %w", ended, err)
		}
		if inDoubt {
			return 0, fmt.Errorf("send: %w, so the message may be in the queue: %w", weida.ErrIndeterminate, err)
		}
		return 0, fmt.Errorf("send: %w", err)
	}
}

// header returns the header that all attempts to send m share.
func header(m Message) (weida.Meta, error) {
	err := errors.Join(
		checkLabel("Topic", m.Topic, maxLabelBytes),
		checkLabel("ContentType", m.ContentType, maxLabelBytes),
		checkLabel("Trace.State", m.Trace.State, wire.MaxTracestateBytes),
	)
	if err != nil {
		return weida.Meta{}, fmt.Errorf("send: %w", err)
	}
	if m.ID == [32]byte{} {
		_, _ = rand.Read(m.ID[:]) // it never fails
	}
	return weida.Meta{
		Topic: m.Topic, ContentType: m.ContentType, ContentLen: uint64(len(m.Body)), Trace: m.Trace,
		Extensions: []weida.Extension{
			{Key: recordIDExtension, Value: string(m.ID[:])},
			{Key: wire.ExactLengthExtension},
		},
	}, nil
}

func checkLabel(field, value string, maxBytes int) error {
	if len(value) > maxBytes || !utf8.ValidString(value) {
		return fmt.Errorf("%s must be at most %d bytes of UTF-8", field, maxBytes)
	}
	return nil
}

// attempt makes one request. sent is false if the broker cannot have received all of it.
func (p *Producer) attempt(ctx context.Context, meta weida.Meta, body []byte) (level weida.Level, sent bool, err error) {
	if ctx.Err() != nil {
		return 0, false, context.Cause(ctx)
	}
	request, reply, err := p.requester.Open(ctx, meta)
	if err != nil {
		return 0, false, fmt.Errorf("%w: %w", weida.ErrNotConnected, err)
	}
	defer request.Cancel()
	if _, err := request.Write(body); err == nil {
		_, err = request.Finish()
		sent = err == nil
	}
	confirm, err := reply.Recv() // if the write has failed, this has the reason
	if err != nil {
		return 0, sent, err
	}
	_, _ = confirm.Collect(0) // it only ends the stream: the header is the whole confirm
	level = confirm.Meta().Achieved.Value
	if level < weida.LevelAccepted || level > weida.LevelReplicated {
		return 0, true, errNoConfirm
	}
	return level, true, nil
}

// permanent reports whether a retry would fail in the same way.
func permanent(err error) bool {
	if refusal, ok := errors.AsType[*weida.ReplyError](err); ok && refusal.Code == weida.CodeRejected {
		return refusal.Reason != 0
	}
	final := []error{errNoConfirm, weida.ErrClosed, weida.ErrUnknownEndpoint, weida.ErrUnsupported, weida.ErrApplication}
	return slices.ContainsFunc(final, func(target error) bool { return errors.Is(err, target) })
}

// Close disconnects the producer, which fails the sends in progress. It is idempotent.
func (p *Producer) Close() error {
	return p.client.close(func() { _ = p.requester.Close() }) // it always returns nil
}

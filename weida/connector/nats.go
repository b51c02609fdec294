package connector

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/internal/connectors/foreign"
)

const (
	// ackWait is how long the server waits for a connector that has died with unacknowledged messages.
	// Until then they take up the whole window.
	ackWait = 6 * time.Second
	// exceedsMaximum is JetStream's error code for a message above the stream's size limit.
	exceedsMaximum = 10054
)

type natsRemote struct {
	name, subject string
	conn          *nats.Conn
	js            jetstream.JetStream
}

func openNATS(a *Address, name string) (Remote, error) {
	options := []nats.Option{nats.Name(name), nats.Timeout(connectTimeout), nats.NoReconnect()}
	if a.tls != nil {
		options = append(options, nats.Secure(a.tls))
	}
	if a.user != "" {
		options = append(options, nats.UserInfo(a.user, a.password))
	}
	conn, err := nats.Connect("nats://"+a.host, options...)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &natsRemote{name: name, subject: a.name, conn: conn, js: js}, nil
}

func (r *natsRemote) Send(ctx context.Context, m *Message) error {
	out := nats.NewMsg(r.subject)
	out.Data = m.Body
	m.headers(out.Header.Set)
	if id := m.id(); id != "" {
		out.Header.Set(jetstream.MsgIDHeader, id)
	}
	if m.ContentType != "" {
		out.Header.Set("Content-Type", m.ContentType)
	}
	_, err := r.js.PublishMsg(ctx, out)
	answer, answered := errors.AsType[*jetstream.APIError](err)
	switch {
	case errors.Is(err, nats.ErrMaxPayload), answered && answer.ErrorCode == exceedsMaximum:
		return fmt.Errorf("%w for %s: %w", foreign.ErrRefused, r.subject, err)
	case answered, errors.Is(err, jetstream.ErrNoStreamResponse):
		return fmt.Errorf("%w for %s: %w", foreign.ErrBusy, r.subject, err)
	}
	return err
}

func (r *natsRemote) Receive(
	ctx context.Context, subscribed func(), handle func(context.Context, *Message) error,
) error {
	setup, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	stream, err := r.js.StreamNameBySubject(setup, r.subject)
	if err != nil {
		return err
	}
	consumer, err := r.js.CreateOrUpdateConsumer(setup, stream, jetstream.ConsumerConfig{
		Durable: r.name, FilterSubject: r.subject, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: inFlight,
		AckWait: ackWait,
	})
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(inFlight))
	if err != nil {
		return err
	}
	subscribed()
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(1 + inFlight)
	defer context.AfterFunc(ctx, messages.Stop)()
	work.Go(func() error {
		for {
			in, err := messages.Next()
			if err != nil {
				return err
			}
			work.Go(func() error { return r.handleMsg(ctx, in, handle) })
		}
	})
	return work.Wait()
}

func (r *natsRemote) handleMsg(
	ctx context.Context, in jetstream.Msg, handle func(context.Context, *Message) error,
) error {
	at, err := in.Metadata()
	if err != nil {
		return err
	}
	m := &Message{ContentType: in.Headers().Get("Content-Type"), Body: in.Data()}
	m.setTopic(in.Headers().Get(topicHeader), in.Subject())
	m.setID(in.Headers().Get(idHeader), at.Stream, strconv.FormatUint(at.Sequence.Stream, 10), at.Timestamp.String())
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go keepInProgress(ctx, in)
	if err := handle(ctx, m); err != nil {
		return err
	}
	return in.DoubleAck(ctx)
}

// keepInProgress keeps the server from resending a message that waits for a full queue, until ctx is canceled.
func keepInProgress(ctx context.Context, in jetstream.Msg) {
	for {
		select {
		case <-time.After(ackWait / 4):
			_ = in.InProgress() // without it, the message comes again
		case <-ctx.Done():
			return
		}
	}
}

func (r *natsRemote) Close() { r.conn.Close() }

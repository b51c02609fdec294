package connector

import (
	"context"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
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
	if err := handle(ctx, m); err != nil {
		return err
	}
	return in.DoubleAck(ctx)
}

func (r *natsRemote) Close() { r.conn.Close() }

package connector

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/weida/internal/foreign"
)

const (
	// ackWait is how long the server waits for a connector that has died with unacknowledged messages.
	// Until then they take up the whole window.
	ackWait = 6 * time.Second
	// exceedsMaximum is JetStream's error code for a message above the stream's size limit.
	exceedsMaximum = 10054
	// noLeader is JetStream's error code for a cluster or stream that is temporarily unavailable.
	noLeader = 10008
)

type natsRemote struct {
	name, subject string
	socket        foreign.Socket
	conn          *nats.Conn
	js            jetstream.JetStream
	// writeOnly is set once the server has denied a read. Each further try would wait for its timeout.
	writeOnly atomic.Bool
}

// dialed gives the NATS client a connection that is already open.
type dialed struct{ conn net.Conn }

func (d dialed) Dial(_, _ string) (net.Conn, error) { return d.conn, nil }

func openNATS(a *foreign.Address, socket foreign.Socket, name string) (Remote, error) {
	options := []nats.Option{
		nats.Name(name), nats.Timeout(foreign.ConnectTimeout), nats.NoReconnect(), nats.SkipHostLookup(),
		nats.SetCustomDialer(dialed{socket.Conn}), nats.IgnoreDiscoveredServers(),
	}
	if a.TLS != nil {
		options = append(options, nats.Secure(a.TLSFor(socket.Host)))
	}
	if a.User != "" {
		options = append(options, nats.UserInfo(a.User, a.Password))
	}
	conn, err := nats.Connect("nats://"+socket.Host, options...)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &natsRemote{name: name, subject: a.Name, socket: socket, conn: conn, js: js}, nil
}

// Send sends m again under another id if the stream mistakes it for a duplicate. A queue keeps the ids of its
// producers apart, but a stream does not.
func (r *natsRemote) Send(ctx context.Context, m *Message) error {
	ack, err := r.publish(ctx, m)
	if err != nil || !ack.Duplicate {
		return err
	}
	if differs, err := r.differs(ctx, ack, m); err != nil || !differs {
		return err
	}
	renamed := *m
	renamed.ID = foreign.BodyID(m.ID, m.Body)
	_, err = r.publish(ctx, &renamed)
	return err
}

// differs reports whether the stream may have another body than m's at the acknowledged position. If that message is
// consumed or may not be read, the stream's verdict stands: nearly all duplicates are this connector's resends.
// It returns only errors known to be temporary, since a permanent one would block the queue.
func (r *natsRemote) differs(ctx context.Context, ack *jetstream.PubAck, m *Message) (bool, error) {
	if r.writeOnly.Load() {
		return false, nil
	}
	var stored *jetstream.RawStreamMsg
	stream, err := r.js.Stream(ctx, ack.Stream)
	if err == nil {
		stored, err = stream.GetMsg(ctx, ack.Sequence)
	}
	answer, answered := errors.AsType[*jetstream.APIError](err)
	timedOut := errors.Is(err, context.DeadlineExceeded)
	switch {
	case err == nil:
		return !bytes.Equal(stored.Data, m.Body), nil
	case timedOut && errors.Is(r.conn.LastError(), nats.ErrPermissionViolation):
		r.writeOnly.Store(true)
	case ctx.Err() != nil, !r.conn.IsConnected():
		return false, err
	case answered && answer.ErrorCode == noLeader:
		return false, fmt.Errorf("%w for %s: %w", foreign.ErrBusy, r.subject, err)
	case timedOut: // the silence may or may not last, and a duplicate is better than a loss
		return true, nil
	}
	return false, nil
}

func (r *natsRemote) publish(ctx context.Context, m *Message) (*jetstream.PubAck, error) {
	out := nats.NewMsg(r.subject)
	out.Data = m.Body
	m.headers(out.Header.Set)
	if id := m.id(); id != "" {
		out.Header.Set(jetstream.MsgIDHeader, id)
	}
	if m.ContentType != "" {
		out.Header.Set("Content-Type", m.ContentType)
	}
	ack, err := r.js.PublishMsg(ctx, out)
	answer, answered := errors.AsType[*jetstream.APIError](err)
	switch {
	case errors.Is(err, nats.ErrMaxPayload), answered && answer.ErrorCode == exceedsMaximum:
		return nil, fmt.Errorf("%w for %s: %w", foreign.ErrRefused, r.subject, err)
	case answered, errors.Is(err, jetstream.ErrNoStreamResponse):
		return nil, fmt.Errorf("%w for %s: %w", foreign.ErrBusy, r.subject, err)
	}
	return ack, err
}

func (r *natsRemote) Receive(
	ctx context.Context, subscribed func(), handle func(context.Context, *Message) error,
) error {
	setup, cancel := context.WithTimeout(ctx, foreign.ConnectTimeout)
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
	m.setID(in.Headers().Get(idHeader), in.Headers().Get(checkHeader),
		at.Stream, strconv.FormatUint(at.Sequence.Stream, 10), at.Timestamp.String())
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

func (r *natsRemote) Close() { r.socket.Shutdown(r.conn.Close) }

package connector

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/url"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/weida/internal/foreign"
)

type amqpRemote struct {
	queue   string
	socket  foreign.Socket
	conn    *amqp.Connection
	channel *amqp.Channel
	queries chan returnQuery
	closed  chan struct{}
	err     error // why the channel has closed; set before closed is
}

// returnQuery asks whether the server returned a message as unroutable.
type returnQuery struct {
	id       string
	returned chan bool
}

func openAMQP(a *foreign.Address, socket foreign.Socket) (_ Remote, err error) {
	u := url.URL{Scheme: "amqp", Host: socket.Host, Path: "/"}
	if a.TLS != nil {
		u.Scheme = "amqps"
	}
	var login []amqp.Authentication // nil means user and password
	if a.User != "" {
		u.User = url.UserPassword(a.User, a.Password)
	} else if a.TLS != nil && a.TLS.Certificates != nil {
		login = []amqp.Authentication{&amqp.ExternalAuth{}}
	}
	r := &amqpRemote{queue: a.Name, socket: socket, queries: make(chan returnQuery), closed: make(chan struct{})}
	r.conn, err = amqp.DialConfig(u.String(), amqp.Config{
		SASL: login, TLSClientConfig: a.TLSFor(socket.Host), Vhost: a.VirtualHost,
		Dial: func(_, _ string) (net.Conn, error) { return socket.Conn, nil },
	})
	if err != nil {
		return nil, err
	}
	if r.channel, err = r.conn.Channel(); err == nil {
		if _, err = r.channel.QueueDeclarePassive(r.queue, true, false, false, false, nil); err == nil {
			err = r.channel.Confirm(false)
		}
	}
	if err != nil {
		r.Close()
		if a.VirtualHost == "" && strings.Contains(a.Name, "/") {
			return nil, fmt.Errorf("%w (to select a virtual host, write /QUEUE?vhost=NAME)", err)
		}
		return nil, err
	}
	go r.watch(r.channel.NotifyReturn(make(chan amqp.Return)), r.channel.NotifyClose(make(chan *amqp.Error, 1)))
	return r, nil
}

// watch tracks the messages that the server has returned. A return precedes the confirm, so a query
// made after the confirm gets a final result.
func (r *amqpRemote) watch(returns <-chan amqp.Return, reasons <-chan *amqp.Error) {
	defer close(r.closed)
	returnedIDs := map[string]int{} // messages of different producers may share an id
	for {
		select {
		case m, open := <-returns:
			if !open {
				r.err = amqp.ErrClosed
				if reason := <-reasons; reason != nil {
					r.err = reason
				}
				return
			}
			returnedIDs[m.MessageId]++
		case q := <-r.queries:
			q.returned <- returnedIDs[q.id] > 0
			returnedIDs[q.id]--
			if returnedIDs[q.id] <= 0 {
				delete(returnedIDs, q.id)
			}
		}
	}
}

func (r *amqpRemote) Send(ctx context.Context, m *Message) error {
	headers := amqp.Table{}
	m.headers(func(key, value string) { headers[key] = value })
	id := m.id()
	if id == "" {
		id = rand.Text()
	}
	confirm, err := r.channel.PublishWithDeferredConfirmWithContext(ctx, "", r.queue, true, false, amqp.Publishing{
		Headers: headers, ContentType: m.ContentType, DeliveryMode: amqp.Persistent, MessageId: id, Body: m.Body,
	})
	if err != nil {
		return err
	}
	acked, err := confirm.WaitContext(ctx)
	if err != nil {
		return err
	}
	q := returnQuery{id, make(chan bool, 1)}
	select {
	case r.queries <- q:
	case <-r.closed:
		return r.err
	}
	switch {
	case !acked && r.channel.IsClosed():
		<-r.closed
		return r.err
	case !acked:
		return fmt.Errorf("%w for queue %s, which may be full", foreign.ErrBusy, r.queue)
	case <-q.returned:
		return fmt.Errorf("%w for queue %s, which no longer exists", foreign.ErrBusy, r.queue)
	}
	return nil
}

func (r *amqpRemote) Receive(
	ctx context.Context, subscribed func(), handle func(context.Context, *Message) error,
) error {
	if err := r.channel.Qos(inFlight, 0, false); err != nil {
		return err
	}
	deliveries, err := r.channel.ConsumeWithContext(ctx, r.queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	subscribed()
	work, ctx := errgroup.WithContext(ctx)
	work.Go(func() error {
		for {
			select {
			case d, open := <-deliveries:
				if !open {
					return amqp.ErrClosed
				}
				work.Go(func() error {
					m := &Message{ContentType: d.ContentType, Body: d.Body}
					topic, _ := d.Headers[topicHeader].(string)
					m.setTopic(topic)
					if d.MessageId != "" {
						check, _ := d.Headers[checkHeader].(string)
						m.setID(d.MessageId, check, r.queue, d.MessageId)
					}
					if err := handle(ctx, m); err != nil {
						return err
					}
					return d.Ack(false)
				})
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
	return work.Wait()
}

func (r *amqpRemote) Close() { r.socket.Shutdown(func() { _ = r.conn.Close() }) } // unconfirmed messages are redelivered

package connectors

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/Azure/go-amqp"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/internal/foreign"
)

// This file connects a queue to an AMQP 1.0 server. Azure/go-amqp is only a client, so it cannot
// listen.

const (
	// overheadBytes is what an incoming message may have beyond its body.
	overheadBytes = 64 << 10
	// manualCredit makes a receiver start without credit, and get only what IssueCredit gives.
	manualCredit = -1
	// EncodedType is the content type of a message whose body is neither bytes nor text. The queue then
	// holds the whole message in AMQP's encoding.
	EncodedType = "message/x-amqp1"
)

// parseAMQP1 parses amqp1[+tls]://[USER@]HOST[:PORT]/ADDRESS.
func parseAMQP1(text string, login *connector.Login) (*foreign.Address, error) {
	return foreign.Parse(text, login)
}

// amqp1Options describe a link.
type amqp1Options struct {
	// Name identifies this client to the server.
	Name string
	// Sends selects Remote.Send instead of Remote.Receive.
	Sends bool
	// Credit limits the incoming messages that are not settled, and MaxBytes, unless 0, their size.
	Credit, MaxBytes int
}

type amqp1Remote struct {
	amqp1Options
	address string
	conn    *connection
	sender  *amqp.Sender
	source  *amqp.Receiver
}

// openAMQP1 connects to the server and attaches a link.
func openAMQP1(ctx context.Context, a *foreign.Address, o amqp1Options) (connector.Remote, error) {
	return foreign.Failover(ctx, a.Hosts, func(ctx context.Context, host string) (connector.Remote, error) {
		return openAMQP1Host(ctx, a, host, o)
	})
}

func openAMQP1Host(ctx context.Context, a *foreign.Address, host string, o amqp1Options) (connector.Remote, error) {
	if o.Sends {
		if err := checkQueue(ctx, a, host, o.Name); err != nil {
			return nil, err
		}
	}
	conn, err := dialAMQP1(ctx, a, host, o.Name)
	if err != nil {
		return nil, err
	}
	r := &amqp1Remote{amqp1Options: o, address: a.Name, conn: conn}
	if err := r.attach(ctx); err != nil {
		r.Close()
		return nil, fmt.Errorf("attach to %s: %w", a.Name, err)
	}
	return r, nil
}

// connection is a connection whose Close does not hang.
type connection struct {
	*amqp.Conn
	socket foreign.Socket
}

func (c *connection) Close() { c.socket.Shutdown(func() { _ = c.Conn.Close() }) }

func dialAMQP1(ctx context.Context, a *foreign.Address, host, name string) (*connection, error) {
	options := &amqp.ConnOptions{ContainerID: name, SASLType: amqp.SASLTypeAnonymous()}
	options.HostName, _, _ = net.SplitHostPort(host) // Dial reports an invalid one
	if a.VirtualHost != "" {
		options.HostName = "vhost:" + a.VirtualHost // RabbitMQ's convention
	}
	if a.User != "" {
		options.SASLType = amqp.SASLTypePlain(a.User, a.Password)
	} else if a.TLS != nil && a.TLS.Certificates != nil {
		options.SASLType = amqp.SASLTypeExternal("")
	}
	conn, err := foreign.Dial(ctx, host, func(socket foreign.Socket) (*connection, error) {
		stream := socket.Conn
		if a.TLS != nil {
			stream = tls.Client(stream, a.TLSFor(host))
		}
		conn, err := amqp.NewConn(ctx, stream, options)
		return &connection{conn, socket}, err
	})
	if err != nil {
		return nil, fmt.Errorf("connect and log in to %s: %w", host, err)
	}
	return conn, nil
}

// attach opens a link whose deliveries are unsettled. go-amqp fails if the server wants another mode.
func (r *amqp1Remote) attach(ctx context.Context) error {
	session, err := r.conn.NewSession(ctx, nil)
	if err != nil {
		return err
	}
	const durable = amqp.DurabilityUnsettledState // of a queue that the server creates for the link
	unsettled := amqp.SenderSettleModeUnsettled.Ptr()
	if r.Sends {
		r.sender, err = session.NewSender(ctx, r.address, &amqp.SenderOptions{
			SettlementMode: unsettled, TargetDurability: durable,
		})
		return err
	}
	options := &amqp.ReceiverOptions{
		Name: r.Name, RequestedSenderSettleMode: unsettled, Credit: manualCredit, SourceDurability: durable,
	}
	if r.MaxBytes > 0 {
		options.MaxMessageSize = uint64(r.MaxBytes + overheadBytes)
	}
	r.source, err = session.NewReceiver(ctx, r.address, options)
	return err
}

// checkQueue fails if the address names a queue of RabbitMQ 3 that does not exist. That server would accept
// the messages and discard them. It does refuse a receiver, which takes no message without credit. The
// receiver has its own connection, because the server does not answer a detach.
func checkQueue(ctx context.Context, a *foreign.Address, host, name string) error {
	if !strings.HasPrefix(a.Name, "/amq/queue/") {
		return nil
	}
	conn, err := dialAMQP1(ctx, a, host, name)
	if err != nil {
		return err
	}
	defer conn.Close()
	session, err := conn.NewSession(ctx, nil)
	if err != nil {
		return err
	}
	if _, err := session.NewReceiver(ctx, a.Name, &amqp.ReceiverOptions{Credit: manualCredit}); err != nil {
		return fmt.Errorf("%s must exist, and the user needs the right to read it: %w", a.Name, err)
	}
	return nil
}

// Send succeeds only on the outcome "accepted". Sender.Send would also succeed on "released" and
// "modified", by which a server says that it has not taken the message.
func (r *amqp1Remote) Send(ctx context.Context, m *connector.Message) error {
	receipt, err := r.sender.SendWithReceipt(ctx, toAMQP(m), nil)
	if err != nil {
		return err
	}
	state, err := receipt.Wait(ctx)
	if err != nil {
		return err
	}
	switch state := state.(type) {
	case *amqp.StateAccepted:
		return nil
	case *amqp.StateRejected:
		// RabbitMQ rejects without a reason while a queue is full.
		if state.Error != nil && state.Error.Condition != amqp.ErrCondResourceLimitExceeded {
			return fmt.Errorf("%w for %s: %w", foreign.ErrRefused, r.address, state.Error)
		}
	}
	return fmt.Errorf("%w for %s: the outcome is %v", foreign.ErrBusy, r.address, state)
}

func (r *amqp1Remote) Receive(
	ctx context.Context, subscribed func(), handle func(context.Context, *connector.Message) error,
) error {
	subscribed()
	work, ctx := errgroup.WithContext(ctx)
	// Credit is issued in halves, and only when the last is used up. RabbitMQ 3 does not subtract the
	// messages in transit from new credit. It would send too many, after which go-amqp issues no more.
	step, free := max(1, r.Credit/2), semaphore.NewWeighted(int64(r.Credit))
	work.Go(func() error {
		for n := 0; ; n++ {
			if n%step == 0 {
				if err := free.Acquire(ctx, int64(step)); err != nil {
					return err
				}
				if err := r.source.IssueCredit(uint32(step)); err != nil {
					return err
				}
			}
			in, err := r.source.Receive(ctx, nil)
			if err != nil {
				return err
			}
			work.Go(func() error {
				defer free.Release(1)
				m, err := fromAMQP(in, r.address)
				if err == nil {
					err = handle(ctx, m)
				}
				if err != nil {
					return err
				}
				return r.source.AcceptMessage(ctx, in)
			})
		}
	})
	return work.Wait()
}

func (r *amqp1Remote) Close() { r.conn.Close() } // unsettled messages are redelivered

func toAMQP(m *connector.Message) *amqp.Message {
	out := amqp.NewMessage(m.Body)
	out.Header = &amqp.MessageHeader{Durable: true, Priority: 4} // 4 is AMQP's default
	out.Properties = new(amqp.MessageProperties)
	if m.ID != [32]byte{} || m.Topic != "" {
		out.ApplicationProperties = map[string]any{}
	}
	if m.ID != [32]byte{} {
		out.ApplicationProperties[foreign.CheckHeader] = foreign.Check(m.ID, m.Body)
		out.Properties.MessageID = hex.EncodeToString(m.ID[:])
	}
	if m.Topic != "" {
		out.Properties.Subject = &m.Topic
		out.ApplicationProperties[foreign.TopicHeader] = m.Topic
	}
	if m.ContentType != "" {
		out.Properties.ContentType = &m.ContentType
	}
	return out
}

func fromAMQP(in *amqp.Message, address string) (*connector.Message, error) {
	p := in.Properties
	if p == nil {
		p = new(amqp.MessageProperties)
	}
	text := func(s *string) string {
		if s == nil {
			return ""
		}
		return *s
	}
	topic, _ := in.ApplicationProperties[foreign.TopicHeader].(string)
	m := &connector.Message{Topic: foreign.Label(topic, text(p.Subject)), ContentType: text(p.ContentType)}
	switch value := in.Value.(type) {
	case string:
		m.Body = []byte(value)
	case []byte:
		m.Body = value
	default:
		if value == nil && in.Sequence == nil {
			m.Body = bytes.Join(in.Data, nil)
			break
		}
		encoded, err := in.MarshalBinary()
		if err != nil {
			return nil, errors.Join(errors.New("a message's body is neither bytes nor text"), err)
		}
		m.Body, m.ContentType = encoded, EncodedType
	}
	if id := fmt.Sprint(p.MessageID); p.MessageID != nil && id != "" {
		check, _ := in.ApplicationProperties[foreign.CheckHeader].(string)
		m.ID = foreign.ID(id, check, m.Body, address, id)
	}
	return m, nil
}

package connector

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/weida/internal/foreign"
)

const (
	// sessionSeconds is how long the server keeps undelivered messages while no node is connected.
	sessionSeconds = 24 * 60 * 60
	keepAlive      = 30 // seconds
	// noSubscriber is the PUBACK reason code for a message that matched no subscription and was
	// discarded.
	noSubscriber = 0x10
	// These PUBACK reason codes say nothing about the message, since all have the same topic.
	notAuthorized, topicInvalid, quotaExceeded = 0x87, 0x90, 0x97
	// receiveMaximum is how many messages the server may send ahead. Servers drop what exceeds that and
	// their own short queue, so it must hold a burst.
	receiveMaximum = 16384
	// retainedIfNew asks for retained messages only if the session does not have the subscription yet.
	retainedIfNew = 1
	// ackInterval is how often the client sends the acknowledgements that are due.
	ackInterval = 20 * time.Millisecond
)

// mqttReasons names the error reason codes of MQTT 5, section 2.4.
var mqttReasons = map[byte]string{
	0x80: "unspecified error", 0x81: "malformed packet", 0x82: "protocol error",
	0x83: "implementation specific error", 0x84: "unsupported protocol version",
	0x85: "client identifier not valid", 0x86: "bad user name or password", 0x87: "not authorized",
	0x88: "server unavailable", 0x89: "server busy", 0x8a: "banned", 0x8b: "server shutting down",
	0x8c: "bad authentication method", 0x8d: "keep alive timeout", 0x8e: "session taken over",
	0x8f: "topic filter invalid", 0x90: "topic name invalid", 0x91: "packet identifier in use",
	0x93: "receive maximum exceeded", 0x94: "topic alias invalid", 0x95: "packet too large",
	0x96: "message rate too high", 0x97: "quota exceeded", 0x98: "administrative action",
	0x99: "payload format invalid", 0x9a: "retain not supported", 0x9b: "QoS not supported",
	0x9c: "use another server", 0x9d: "server moved", 0x9e: "shared subscriptions not supported",
	0x9f: "connection rate exceeded", 0xa0: "maximum connect time",
	0xa1: "subscription identifiers not supported", 0xa2: "wildcard subscriptions not supported",
}

type mqttRemote struct {
	topic    string
	earlier  string // a filter to unsubscribe from
	maxBytes int    // of a packet to the server, or 0
	socket   foreign.Socket
	conn     *readAhead
	client   *paho.Client
	received chan *paho.Publish
	done     chan struct{}
	once     sync.Once
	err      error // set before done is closed
}

func openMQTT(ctx context.Context, a *foreign.Address, socket foreign.Socket, name string) (Remote, error) {
	conn := socket.Conn
	if a.TLS != nil {
		conn = tls.Client(conn, a.TLSFor(socket.Host))
	}
	r := &mqttRemote{topic: a.Name, received: make(chan *paho.Publish, inFlight), done: make(chan struct{})}
	r.socket = socket
	r.conn = &readAhead{Conn: conn, done: r.done, handled: make(chan struct{}, 1)}
	r.client = paho.NewClient(paho.ClientConfig{
		ClientID: name, Conn: packets.NewThreadSafeConn(r.conn),
		EnableManualAcknowledgment: true, SendAcksInterval: ackInterval,
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(p paho.PublishReceived) (bool, error) {
			r.conn.begin()
			select {
			case r.received <- p.Packet:
			case <-r.done:
			}
			return true, nil
		}},
		OnClientError: r.fail,
		OnServerDisconnect: func(d *paho.Disconnect) {
			r.fail(refusal("the server closed the connection", d.ReasonCode))
		},
	})
	session, window := uint32(sessionSeconds), uint16(receiveMaximum)
	reply, err := r.client.Connect(ctx, &paho.Connect{
		ClientID: name, KeepAlive: keepAlive, Username: a.User, UsernameFlag: a.User != "",
		Password:     []byte(a.Password),
		PasswordFlag: a.Password != "",
		Properties:   &paho.ConnectProperties{SessionExpiryInterval: &session, ReceiveMaximum: &window},
	})
	if reply != nil && reply.ReasonCode != 0 {
		err = refusal("the server refused the connection", reply.ReasonCode)
	}
	if err != nil {
		return nil, err
	}
	if p := reply.Properties; p != nil && p.MaximumPacketSize != nil {
		r.maxBytes = int(*p.MaximumPacketSize)
	}
	return r, nil
}

// packetBytes returns the size of p on the wire.
func packetBytes(p *paho.Publish) int {
	n, _ := p.Packet().WriteTo(io.Discard) // which cannot fail
	return int(n)
}

func refusal(what string, code byte) error {
	return fmt.Errorf("%s: %s (%#x)", what, cmp.Or(mqttReasons[code], "unknown reason"), code)
}

func (r *mqttRemote) fail(err error) {
	r.once.Do(func() {
		r.err = err
		close(r.done)
	})
}

func (r *mqttRemote) Send(ctx context.Context, m *Message) error {
	p := &paho.PublishProperties{ContentType: m.ContentType}
	m.headers(func(key, value string) { p.User.Add(key, value) })
	out := &paho.Publish{QoS: 1, Topic: r.topic, Properties: p, Payload: m.Body}
	if r.maxBytes > 0 && packetBytes(out) > r.maxBytes { // the server would hang up
		return fmt.Errorf("%w of %d bytes: its maximum packet size is %d", foreign.ErrRefused, len(m.Body), r.maxBytes)
	}
	reply, err := r.client.Publish(ctx, out)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the MQTT server has not confirmed a message; check that it is running: %w", err)
	}
	if reply == nil || reply.ReasonCode == 0 {
		return err
	}
	err = fmt.Errorf("%w %w", foreign.ErrRefused, refusal("for "+r.topic, reply.ReasonCode))
	switch reply.ReasonCode {
	case noSubscriber:
		return fmt.Errorf("%w: there is no subscriber for %s", foreign.ErrBusy, r.topic)
	case notAuthorized, topicInvalid, quotaExceeded:
		return fmt.Errorf("%w: %s", foreign.ErrBusy, err.Error())
	}
	return err
}

// Replace makes Receive end the session's subscription to an earlier filter, and returns the current one.
func (r *mqttRemote) Replace(earlier string) (current string) {
	r.earlier = earlier
	return r.topic
}

func (r *mqttRemote) Receive(
	ctx context.Context, subscribed func(), handle func(context.Context, *Message) error,
) error {
	work, ctx := errgroup.WithContext(ctx)
	// The workers come first, because a server may send the session's whole backlog before its SUBACK.
	for range inFlight {
		work.Go(func() error { return r.work(ctx, handle) })
	}
	work.Go(func() error {
		err := r.subscribe(ctx)
		if err == nil {
			subscribed()
		}
		return err
	})
	return work.Wait()
}

// subscribe subscribes to the topic, and only then ends the earlier subscription, so that no message falls
// between the two.
func (r *mqttRemote) subscribe(ctx context.Context) error {
	reply, err := r.client.Subscribe(ctx, &paho.Subscribe{
		Subscriptions: []paho.SubscribeOptions{{Topic: r.topic, QoS: 1, RetainHandling: retainedIfNew}},
	})
	switch {
	case err == nil:
	case reply != nil && len(reply.Reasons) == 1:
		return refusal("the server refused a subscription to "+r.topic, reply.Reasons[0])
	case errors.Is(err, paho.ErrConnectionLost): // some servers refuse by disconnecting
		<-r.done
		return r.err
	default:
		return err
	}
	if r.earlier == "" || r.earlier == r.topic {
		return nil
	}
	if _, err := r.client.Unsubscribe(ctx, &paho.Unsubscribe{Topics: []string{r.earlier}}); err != nil {
		return fmt.Errorf("unsubscribe from %s: %w", r.earlier, err)
	}
	return nil
}

// work handles and acknowledges one message at a time, until an error occurs.
func (r *mqttRemote) work(ctx context.Context, handle func(context.Context, *Message) error) error {
	for {
		select {
		case in := <-r.received:
			if err := handle(ctx, fromPublish(in)); err != nil {
				return err
			}
			r.conn.end(packetBytes(in) + 8) // the rest makes up for other packets
			if err := r.client.Ack(in); err != nil {
				return err
			}
		case <-r.done:
			return r.err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func fromPublish(in *paho.Publish) *Message {
	m := &Message{Body: in.Payload}
	if p := in.Properties; p != nil {
		m.ContentType = p.ContentType
		m.setID(p.User.Get(idHeader), p.User.Get(checkHeader))
		m.setTopic(p.User.Get(topicHeader), in.Topic)
	}
	return m
}

func (r *mqttRemote) Close() {
	// The client cannot be told to send its last acknowledgements, and their messages would be stored twice.
	select {
	case <-time.After(3 * ackInterval):
	case <-r.done:
	}
	r.fail(net.ErrClosed)
	r.socket.Shutdown(func() { _ = r.client.Disconnect(&paho.Disconnect{}) }) // unconfirmed messages are redelivered
}

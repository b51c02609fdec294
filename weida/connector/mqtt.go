package connector

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	"golang.org/x/sync/errgroup"
)

const (
	// sessionSeconds is how long the server keeps undelivered messages while no node is connected.
	sessionSeconds = 24 * 60 * 60
	keepAlive      = 30 // seconds
	// noSubscriber is the PUBACK reason code for a message that matched no subscription and was
	// discarded.
	noSubscriber = 0x10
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
	client   *paho.Client
	received chan *paho.Publish
	done     chan struct{}
	once     sync.Once
	err      error // set before done is closed
}

func openMQTT(ctx context.Context, a *Address, name string) (Remote, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", a.host)
	if err != nil {
		return nil, err
	}
	if a.tls != nil {
		conn = packets.NewThreadSafeConn(tls.Client(conn, a.tls))
	}
	r := &mqttRemote{topic: a.name, received: make(chan *paho.Publish, inFlight), done: make(chan struct{})}
	r.client = paho.NewClient(paho.ClientConfig{
		ClientID: name, Conn: conn, EnableManualAcknowledgment: true,
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(p paho.PublishReceived) (bool, error) {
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
	session, window := uint32(sessionSeconds), uint16(inFlight)
	reply, err := r.client.Connect(ctx, &paho.Connect{
		ClientID: name, KeepAlive: keepAlive, Username: a.user, UsernameFlag: a.user != "",
		Password:     []byte(a.password),
		PasswordFlag: a.password != "",
		Properties:   &paho.ConnectProperties{SessionExpiryInterval: &session, ReceiveMaximum: &window},
	})
	if reply != nil && reply.ReasonCode != 0 {
		err = refusal("the server refused the connection", reply.ReasonCode)
	}
	if err != nil {
		_ = conn.Close() // the client may have closed it already
		return nil, err
	}
	return r, nil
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
	reply, err := r.client.Publish(ctx, &paho.Publish{QoS: 1, Topic: r.topic, Properties: p, Payload: m.Body})
	switch {
	case reply == nil || reply.ReasonCode == 0:
		return err
	case reply.ReasonCode == noSubscriber:
		return fmt.Errorf("no subscriber for %s, so the server discarded the message", r.topic)
	}
	return refusal("the server refused a message for "+r.topic, reply.ReasonCode)
}

func (r *mqttRemote) Receive(
	ctx context.Context, subscribed func(), handle func(context.Context, *Message) error,
) error {
	reply, err := r.client.Subscribe(ctx, &paho.Subscribe{
		Subscriptions: []paho.SubscribeOptions{{Topic: r.topic, QoS: 1}},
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
	subscribed()
	work, ctx := errgroup.WithContext(ctx)
	work.Go(func() error {
		for {
			select {
			case in := <-r.received:
				work.Go(func() error {
					m := &Message{Body: in.Payload}
					carried := ""
					if p := in.Properties; p != nil {
						m.ContentType, carried = p.ContentType, p.User.Get(idHeader)
						m.setTopic(p.User.Get(topicHeader), in.Topic)
					}
					m.setID(carried)
					if err := handle(ctx, m); err != nil {
						return err
					}
					return r.client.Ack(in)
				})
			case <-r.done:
				return r.err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
	return work.Wait()
}

func (r *mqttRemote) Close() {
	r.fail(net.ErrClosed)
	_ = r.client.Disconnect(&paho.Disconnect{}) // unconfirmed messages are redelivered
}

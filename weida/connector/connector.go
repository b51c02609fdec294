package connector

import (
	"context"
	"encoding/hex"
	"fmt"

	"github.com/weir-agent/weir/weida/internal/foreign"
)

const (
	// inFlight limits the number of unconfirmed messages.
	inFlight = 256

	idHeader    = foreign.IDHeader
	checkHeader = foreign.CheckHeader
	topicHeader = foreign.TopicHeader
)

// Message is one message of a queue. ID is zero if there is none.
type Message struct {
	ID          [32]byte
	Topic       string
	ContentType string
	Body        []byte
}

// Remote is a connection to another messaging system. It may be unusable after any method fails.
type Remote interface {
	// Send returns nil once the server has confirmed the message. It is safe for concurrent use.
	Send(ctx context.Context, m *Message) error
	// Receive calls subscribed once the server accepts the subscription, and possibly again later.
	// It calls handle concurrently for each message and acks those for which handle returns nil. It
	// returns the first error, which may be ctx's.
	Receive(ctx context.Context, subscribed func(), handle func(context.Context, *Message) error) error
	// Close interrupts the other methods, and returns promptly even if the server does not respond.
	Close()
}

// Login holds the client's credentials and trust roots.
type Login = foreign.Login

// Address is a topic, queue or subject on a server, with the credentials for it.
type Address struct {
	parsed *foreign.Address
	sasl   string
}

// String returns the address as it was given.
func (a *Address) String() string {
	if a.parsed == nil {
		return ""
	}
	return a.parsed.Display
}

// ParseAddress parses an address (see the package comment) and validates login against it.
func ParseAddress(text string, login *Login) (*Address, error) {
	a, err := foreign.Parse(text, login)
	if err != nil {
		return nil, err
	}
	if a.Protocol == "amqp1" {
		return nil, fmt.Errorf("%q is not mqtt, amqp, nats or kafka", a.Protocol)
	}
	if _, known := mechanisms[login.SASL]; !known {
		return nil, fmt.Errorf("%q is not plain, scram-sha-256 or scram-sha-512", login.SASL)
	}
	return &Address{parsed: a, sasl: login.SASL}, nil
}

// Open connects to the server at a. name is the connector's name, under which the server tracks
// undelivered messages.
func Open(ctx context.Context, a *Address, name string) (Remote, error) {
	name = "weida-" + name
	if a.parsed.Protocol == "kafka" { // its client fails over by itself
		return openKafka(ctx, a.parsed, a.sasl, name)
	}
	return foreign.Failover(ctx, a.parsed.Hosts, func(ctx context.Context, host string) (Remote, error) {
		return foreign.Dial(ctx, host, func(socket foreign.Socket) (Remote, error) {
			switch a.parsed.Protocol {
			case "mqtt":
				return openMQTT(ctx, a.parsed, socket, name)
			case "amqp":
				return openAMQP(a.parsed, socket)
			}
			return openNATS(a.parsed, socket, name)
		})
	})
}

func (m *Message) id() string {
	if m.ID == [32]byte{} {
		return ""
	}
	return hex.EncodeToString(m.ID[:])
}

// headers calls add for the id and topic headers, if the message has them.
func (m *Message) headers(add func(key, value string)) {
	if id := m.id(); id != "" {
		add(idHeader, id)
		add(checkHeader, foreign.Check(m.ID, m.Body))
	}
	if m.Topic != "" {
		add(topicHeader, m.Topic)
	}
}

// setID sets the id as foreign.ID describes.
func (m *Message) setID(carried, check string, origin ...string) {
	m.ID = foreign.ID(carried, check, m.Body, origin...)
}

// setTopic sets the topic to the first valid, non-empty candidate.
func (m *Message) setTopic(topics ...string) { m.Topic = foreign.Label(topics...) }

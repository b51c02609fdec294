package connector

import (
	"context"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/weir-agent/weir/internal/connectors/foreign"
)

const (
	// inFlight limits the number of unconfirmed messages.
	inFlight = 256
	// connectTimeout limits connection setup.
	connectTimeout = 10 * time.Second

	idHeader    = foreign.IDHeader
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
	Close()
}

// Login holds the client's credentials and trust roots. All fields are optional.
type Login struct {
	Password string `json:"password,omitempty"` // for the user in the address
	// SASL is the mechanism for Kafka: plain (the default), scram-sha-256 or scram-sha-512.
	SASL string `json:"sasl,omitempty"`
	// CA replaces the system's trust roots. Cert and Key are a client certificate. All are
	// PEM-encoded.
	CA   string `json:"ca,omitempty"`
	Cert string `json:"cert,omitempty"`
	Key  string `json:"key,omitempty"`
}

// Address is a topic, queue or subject on a server, with the credentials for it.
type Address struct {
	protocol             string
	host                 string
	name                 string // topic, queue or subject
	user, password, sasl string
	tls                  *tls.Config // nil means no TLS
	display              string
}

// String returns the address as it was given.
func (a *Address) String() string { return a.display }

var defaultPorts = map[string]string{"mqtt": "1883", "amqp": "5672", "nats": "4222", "kafka": "9092"}

// ParseAddress parses an address (see the package comment) and validates login against it.
func ParseAddress(text string, login *Login) (*Address, error) {
	a, err := foreign.Parse(text, (*foreign.Login)(login), func(protocol string, _ bool) (string, error) {
		if port, known := defaultPorts[protocol]; known {
			return port, nil
		}
		return "", fmt.Errorf("%q is not mqtt, amqp, nats or kafka", protocol)
	})
	if err != nil {
		return nil, err
	}
	if _, known := mechanisms[login.SASL]; !known {
		return nil, fmt.Errorf("%q is not plain, scram-sha-256 or scram-sha-512", login.SASL)
	}
	return &Address{
		protocol: a.Protocol, host: a.Host, name: a.Name, user: a.User, password: a.Password, sasl: login.SASL,
		tls: a.TLS, display: a.Display,
	}, nil
}

// Open connects to the server at a. name is the connector's name, under which the server tracks
// undelivered messages.
func Open(ctx context.Context, a *Address, name string) (Remote, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	name = "weida-" + name
	switch a.protocol {
	case "mqtt":
		return openMQTT(ctx, a, name)
	case "amqp":
		return openAMQP(a)
	case "nats":
		return openNATS(a, name)
	}
	return openKafka(ctx, a, name)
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
	}
	if m.Topic != "" {
		add(topicHeader, m.Topic)
	}
}

// setID uses carried if it is a valid id. Otherwise it derives the id from origin and the body, or
// leaves it zero if there is no origin.
func (m *Message) setID(carried string, origin ...string) {
	m.ID = foreign.ID(carried, m.Body, origin...)
}

// setTopic sets the topic to the first valid, non-empty candidate.
func (m *Message) setTopic(topics ...string) { m.Topic = foreign.Label(topics...) }

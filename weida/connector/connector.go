//go:build cluster

package connector

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	// inFlight limits the number of unconfirmed messages.
	inFlight = 256
	// connectTimeout limits connection setup.
	connectTimeout = 10 * time.Second
	// maxTopicBytes is the maximum length of a weida topic.
	maxTopicBytes = 256

	idHeader    = "weida-record-id"
	topicHeader = "weida-topic"
)

// Message is one message of a queue. ID is zero if there is none.
type Message struct {
	ID          [32]byte
	Topic       string
	ContentType string
	Body        []byte
}

// Remote is a connection to another messaging system. It is unusable after any method fails.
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
	u, err := url.Parse(strings.ReplaceAll(text, "#", "%23")) // an MQTT filter may end in #
	if err != nil {
		return nil, errors.New(
			"invalid address: expected a URL such as kafka://host:9092/topic") // err may contain a password
	}
	protocol, encrypted := strings.CutSuffix(u.Scheme, "+tls")
	a := &Address{
		protocol: protocol, host: u.Host, name: strings.TrimPrefix(u.Path, "/"), user: u.User.Username(),
		password: login.Password, sasl: login.SASL, display: strings.ReplaceAll(u.Redacted(), "%23", "#"),
	}
	port, known := defaultPorts[protocol]
	_, hasPassword := u.User.Password()
	switch {
	case !known:
		return nil, fmt.Errorf("%q is not mqtt, amqp, nats or kafka", u.Scheme)
	case hasPassword:
		return nil, fmt.Errorf("%s contains a password, which others could see: put it in a file", a)
	case u.Hostname() == "" || a.name == "" || u.RawQuery != "":
		return nil, fmt.Errorf("%s is not of the form %s://host:%s/name", a, protocol, port)
	case (a.user == "") != (login.Password == ""):
		return nil, fmt.Errorf("%s needs both a user before the host and a password, or neither", a)
	case login.SASL != "" && (protocol != "kafka" || a.user == ""):
		return nil, errors.New("a SASL mechanism requires a Kafka address with a user")
	case u.Port() == "":
		a.host += ":" + port
	}
	if _, known := mechanisms[login.SASL]; !known {
		return nil, fmt.Errorf("%q is not plain, scram-sha-256 or scram-sha-512", login.SASL)
	}
	if encrypted || login.CA != "" || login.Cert != "" || login.Key != "" {
		if a.tls, err = login.config(u.Hostname()); err != nil {
			return nil, err
		}
	}
	return a, nil
}

func (l *Login) config(host string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: host}
	if l.CA != "" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(l.CA)) {
			return nil, errors.New("the CA file contains no PEM certificate")
		}
	}
	if l.Cert != "" || l.Key != "" {
		pair, err := tls.X509KeyPair([]byte(l.Cert), []byte(l.Key))
		if err != nil {
			return nil, fmt.Errorf("load the client certificate and key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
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
	if id, err := hex.DecodeString(carried); err == nil && len(id) == len(m.ID) {
		m.ID = [32]byte(id)
		return
	}
	if len(origin) == 0 {
		return
	}
	h := sha256.New()
	for _, part := range append(origin, string(m.Body)) {
		h.Write(binary.AppendUvarint(nil, uint64(len(part)))) // makes the encoding unambiguous
		h.Write([]byte(part))
	}
	m.ID = [32]byte(h.Sum(nil))
}

// setTopic sets the topic to the first valid, non-empty candidate.
func (m *Message) setTopic(topics ...string) {
	for _, t := range topics {
		if t != "" && len(t) <= maxTopicBytes && utf8.ValidString(t) {
			m.Topic = t
			return
		}
	}
}

// Package connectors runs the connectors of a broker or a cluster node: docs/weida/connectors.md. A connector
// is a client of its queue. It acknowledges a message to one side only after the other has.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// The protocols with a server are in weida/connector and amqp1.go. Those without are in zeromq and nng.go,
// on top of socket.
//
// A connector reconnects 1 s after a failed connection. While a queue is full, it retries with exponential
// backoff from 5 ms, up to 500 ms for a weida queue and 2 s for a server's queue. It is degraded after two
// consecutive rejections, where a full queue counts only once the delay has reached 500 ms. A full weida queue
// degrades it as soon as the delay reaches 500 ms.
package connectors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/connectors/socket"
	"github.com/weir-agent/weir/weida/connectors/zeromq"
)

// The values of Spec.Convert.
const (
	// ConvertLabels keeps the id, the topic and the content type, as far as the protocol can.
	ConvertLabels = "labels"
	// ConvertBody keeps only the body.
	ConvertBody = "body"
	// ConvertTopicFrame maps the topic to the first of two ZeroMQ frames.
	ConvertTopicFrame = "topic-frame"
)

// The bounds of the limits, and their defaults.
const (
	MaxMessageBytes = 1 << 30
	MaxInFlight     = 4096
	MaxConnections  = 1024

	// DefaultMaxConnections applies to a listening socket.
	DefaultMaxConnections = 64
	// DefaultSocketBytes limits what a socket receives. Other connectors have no default limit.
	DefaultSocketBytes = 1 << 20
	serverInFlight     = 256
	socketInFlight     = 16
)

var validName = regexp.MustCompile(`^[a-zA-Z0-9_-]{1,64}$`)

// Spec has the fields of cluster.ConnectorSpec, which describes them.
type Spec struct {
	Name, Queue     string
	From, To        string
	Login           connector.Login
	Listen, Lossy   bool
	Convert         string
	MaxMessageBytes int
	MaxInFlight     int
	MaxConnections  int
}

// Check returns the first problem of s. durable says whether its queue survives a restart.
func (s *Spec) Check(durable bool) error {
	p, err := s.plan()
	if err != nil {
		return err
	}
	loses := p.loses
	if loses == "" && s.From != "" && !durable {
		loses = "the queue is in memory, so a restart loses messages that the connector has acknowledged"
	}
	switch {
	case loses != "" && !s.Lossy:
		return fmt.Errorf("%s: set lossy if that is acceptable", loses)
	case loses == "" && s.Lossy:
		return errors.New("lossy has no effect, because each message is acknowledged: remove it")
	}
	return nil
}

// ReceivesFromSocket reports whether DefaultSocketBytes applies to a valid s.
func (s *Spec) ReceivesFromSocket() bool {
	p, err := s.plan()
	return err == nil && p.socket != nil && s.From != ""
}

// Effective returns a valid s with its defaults filled in, so that specs that mean the same are equal.
func (s *Spec) Effective() Spec {
	inFlight := serverInFlight
	if p, err := s.plan(); err == nil && p.socket != nil {
		inFlight = socketInFlight
	}
	e := *s
	e.Convert = cmp.Or(s.Convert, ConvertLabels)
	e.MaxInFlight = cmp.Or(s.MaxInFlight, inFlight)
	e.MaxConnections = cmp.Or(s.MaxConnections, DefaultMaxConnections)
	if s.ReceivesFromSocket() {
		e.MaxMessageBytes = cmp.Or(s.MaxMessageBytes, DefaultSocketBytes)
	}
	return e
}

// plan says how to reach the other side. Either open or socket is set.
type plan struct {
	open   func(ctx context.Context, client string) (connector.Remote, error)
	socket *socket.Options
	loses  string // why the protocol can lose messages; empty if it cannot
}

func (s *Spec) plan() (*plan, error) {
	scheme, _, _ := strings.Cut(strings.ToLower(cmp.Or(s.From, s.To)), "://")
	protocol := strings.TrimSuffix(scheme, "+tls")
	switch {
	case !validName.MatchString(s.Name):
		return nil, errors.New("the name must be 1 to 64 letters, digits, - or _")
	case (s.From == "") == (s.To == ""):
		return nil, errors.New("exactly one of from and to is required")
	case !slices.Contains([]string{"", ConvertLabels, ConvertBody, ConvertTopicFrame}, s.Convert):
		return nil, fmt.Errorf("convert is %q; it must be labels, body or topic-frame", s.Convert)
	case s.Convert == ConvertTopicFrame && protocol != "zmq":
		return nil, errors.New("convert can be topic-frame only for ZeroMQ")
	case s.MaxMessageBytes < 0 || s.MaxMessageBytes > MaxMessageBytes:
		return nil, errors.New("max_message_bytes must be from 0 to 1GiB")
	case s.MaxInFlight < 0 || s.MaxInFlight > MaxInFlight:
		return nil, fmt.Errorf("max_in_flight must be from 0 to %d", MaxInFlight)
	case s.MaxConnections < 0 || s.MaxConnections > MaxConnections:
		return nil, fmt.Errorf("max_connections must be from 0 to %d", MaxConnections)
	case s.MaxConnections != 0 && !s.Listen:
		return nil, errors.New("max_connections has no effect without listen: remove it")
	case protocol == "zmq" || protocol == "nng":
		return s.planSocket(scheme)
	case !slices.Contains([]string{"mqtt", "amqp", "amqp1", "nats", "kafka"}, protocol):
		return nil, errors.New("the address must begin with mqtt, amqp, amqp1, nats, kafka, zmq or nng, and ://")
	case s.Listen:
		return nil, fmt.Errorf("only zmq and nng can listen: for %s, the connector is the client of a server", protocol)
	case protocol == "amqp1":
		a, err := parseAMQP1(cmp.Or(s.From, s.To), &s.Login)
		return &plan{open: func(ctx context.Context, client string) (connector.Remote, error) {
			return openAMQP1(ctx, a, amqp1Options{
				Name: "weida-" + client, Sends: s.To != "", Credit: cmp.Or(s.MaxInFlight, serverInFlight),
				MaxBytes: s.MaxMessageBytes,
			})
		}}, err
	}
	a, err := connector.ParseAddress(cmp.Or(s.From, s.To), &s.Login)
	return &plan{open: func(ctx context.Context, client string) (connector.Remote, error) {
		return connector.Open(ctx, a, client)
	}}, err
}

// planSocket parses SCHEME://HOST:PORT/TYPE, where TYPE is the type of the connector's own socket.
func (s *Spec) planSocket(scheme string) (*plan, error) {
	types, side := map[string][]string{"zmq": {"push", "req"}, "nng": {"push"}}, "to"
	if s.From != "" {
		types, side = map[string][]string{"zmq": {"pull", "sub", "rep"}, "nng": {"pull"}}, "from"
	}
	u, err := url.Parse(cmp.Or(s.From, s.To))
	if types[scheme] == nil || s.Login != (connector.Login{}) || err == nil && u.User != nil {
		return nil, errors.New("zmq and nng have neither TLS nor a login")
	}
	invalid := fmt.Errorf("%s must be %s://HOST:PORT/TYPE, with the type of the connector's own socket: %s", side,
		scheme, strings.Join(types[scheme], ", "))
	if err != nil {
		return nil, invalid
	}
	kind, prefix, hasPrefix := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	host := u.Hostname()
	if port, err := strconv.ParseUint(u.Port(), 10, 16); err != nil || port == 0 || u.RawQuery+u.Fragment != "" ||
		!slices.Contains(types[scheme], kind) || hasPrefix && kind != "sub" || host == "" {
		return nil, invalid
	}
	if s.From != "" && s.MaxInFlight != 0 {
		return nil, errors.New("max_in_flight has no effect, because each peer's messages are stored one at a time: " +
			"remove it")
	}
	if host == "*" && s.Listen { // ZeroMQ's name for every interface
		host = ""
	}
	maxBytes := DefaultSocketBytes // of a reply, if the connector sends
	if s.From != "" {
		maxBytes = cmp.Or(s.MaxMessageBytes, maxBytes)
	}
	p := &plan{socket: &socket.Options{
		Address: net.JoinHostPort(host, u.Port()), Listen: s.Listen, Acknowledged: kind == "req" || kind == "rep",
		MaxConnections: cmp.Or(s.MaxConnections, DefaultMaxConnections),
		Greet: func(conn net.Conn) (socket.Codec, error) {
			if scheme == "nng" {
				return greetNNG(conn, map[string]nngRole{"push": nngPush, "pull": nngPull}[kind], maxBytes)
			}
			return zeromq.Greet(conn, zeromq.Options{
				Type: strings.ToUpper(kind), Prefix: prefix, TopicFrame: s.Convert == ConvertTopicFrame,
				MaxBytes: maxBytes,
			})
		},
	}}
	if !p.socket.Acknowledged {
		p.loses = fmt.Sprintf("a %s socket has no acknowledgements, so messages in transit are lost when either "+
			"side stops", kind)
	}
	return p, nil
}

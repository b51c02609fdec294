package brokerd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/internal/system/secretfile"
	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/connectors"
)

// Connector is one [[connector]] table. Validation reads its files into Login.
type Connector struct {
	connectors.Spec
	PasswordFile, CAFile, CertFile, KeyFile string

	login *secret.Live[connector.Login]
}

// Declare declares the settings of a connector.
func (c *Connector) Declare(s *setting.Section) {
	s.Text("name", &c.Name, "", "Name of the connector: up to 64 letters, digits, - and _. The server tracks the "+
		"connector's position under this name, so brokers that share a server must use different names.")
	s.Text("queue", &c.Queue, "", "Path of the queue. The queue's publish and consume lists do not restrict the "+
		"connector.")
	s.Text("from", &c.From, "", "Address to receive messages from, like mqtt://HOST/TOPIC. For failover, separate "+
		"several hosts with commas.").Address()
	s.Text("to", &c.To, "", "Address to send the queue's messages to. Set either from or to.").Address()
	s.Bool("listen", &c.Listen, "Listen on the address instead of connecting to it. Only for zmq and nng.")
	s.Bool("lossy", &c.Lossy, "Accept that messages can be lost. Required for protocols without acknowledgements, "+
		"and to feed an in-memory queue.")
	s.Choice("convert", &c.Convert, "Which parts of a message are forwarded. labels forwards the body, id, topic "+
		"and content type. body forwards only the body. topic-frame uses two ZeroMQ frames, the topic and the "+
		"body.",
		connectors.ConvertLabels, connectors.ConvertBody, connectors.ConvertTopicFrame)
	s.Bytes("max_message_bytes", &c.MaxMessageBytes, 0, "Maximum size of a message body. 0: no limit, except that "+
		"messages from zmq and nng are limited to 1MiB or half of the queue's max_bytes, whichever is less.")
	s.Int("max_in_flight", &c.MaxInFlight, 0, "Maximum messages that are forwarded concurrently. 0: 256, or 16 per "+
		"peer for zmq and nng. It does not limit how many messages a push socket can "+
		"lose.").Between(0, connectors.MaxInFlight)
	s.Int("max_connections", &c.MaxConnections, 0, "Maximum connections to a listening connector. 0: 64.").
		Between(0, connectors.MaxConnections)
	s.Text("password_file", &c.PasswordFile, "", "File with the password of the user in the address.").NamesSecret()
	s.Text("sasl", &c.Login.SASL, "", "SASL mechanism for Kafka: plain, scram-sha-256 or scram-sha-512. Empty: plain.")
	s.Text("ca_file", &c.CAFile, "", "PEM file of the CAs to trust instead of the system's.")
	s.Text("cert_file", &c.CertFile, "", "PEM file of the client certificate, for mutual TLS (mTLS).")
	s.Text("key_file", &c.KeyFile, "", "PEM file of the client certificate's private key.").NamesSecret()
}

// readLogin reads the connector's files.
func (c *Connector) readLogin(section string) (connector.Login, error) {
	f := setting.NewFaults(section)
	login := connector.Login{SASL: c.Login.SASL}
	for _, file := range []struct {
		key, path string
		into      *string
	}{
		{"password_file", c.PasswordFile, &login.Password},
		{"ca_file", c.CAFile, &login.CA},
		{"cert_file", c.CertFile, &login.Cert},
		{"key_file", c.KeyFile, &login.Key},
	} {
		if file.path == "" {
			continue
		}
		content, err := secretfile.Read(file.path)
		if *file.into = strings.TrimRight(string(content), "\n"); err != nil {
			// The path may be a secret that was entered by mistake.
			f.Add(file.key, "%s", strings.ReplaceAll(err.Error(), file.path, setting.SafeName(file.path)))
		} else {
			f.If(*file.into == "", file.key, "names an empty file")
		}
	}
	return login, f.Err()
}

// checkConnector fills in a connector's defaults and credentials, and validates it. The queues must have
// their defaults.
func (c *Config) checkConnector(i int) error {
	o := &c.Connectors[i]
	section := fmt.Sprintf("connector[%d]", i)
	f := setting.Complete(section, o)
	f.If(slices.ContainsFunc(c.Connectors[:i], func(other Connector) bool { return other.Name == o.Name }), "name",
		"%q is defined twice", o.Name)
	load := func() (connector.Login, error) { return o.readLogin(section) }
	o.login = secret.Follow(load, o.PasswordFile, o.CAFile, o.CertFile, o.KeyFile)
	login, err := o.login.Get()
	f.Join(err)
	o.Login = login
	at := slices.IndexFunc(c.Queues, func(q Queue) bool { return q.Path == o.Queue })
	f.If(at < 0, "queue", "%q is not a queue of this broker", o.Queue)
	if f.Err() != nil {
		return f.Err()
	}
	q := &c.Queues[at]
	if err := o.Spec.Check(q.Durability != Memory); err != nil {
		f.Add("", "%w", err)
	}
	if o.ReceivesFromSocket() { // a message that never fits would block its sender forever
		fits := int(min(cmp.Or(q.MaxBytes, c.Broker.LinkMemory), c.Broker.LinkMemory) / 2)
		o.MaxMessageBytes = cmp.Or(o.MaxMessageBytes, min(connectors.DefaultSocketBytes, fits))
		f.If(o.MaxMessageBytes > fits, "max_message_bytes",
			"must be at most half of the queue's max_bytes, and of broker.link_memory")
	}
	// Each peer is a consumer with its own link to the queue.
	f.If(o.To != "" && o.MaxConnections > c.Broker.MaxConnectionsPerPeer, "max_connections",
		"must not exceed broker.max_connections_per_peer, %d", c.Broker.MaxConnectionsPerPeer)
	return f.Err()
}

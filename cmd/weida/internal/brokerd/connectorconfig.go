package brokerd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/connectors"
	"github.com/weir-agent/weir/internal/secret"
	"github.com/weir-agent/weir/internal/secretfile"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/weida/connector"
)

// Connector is one [[connector]] table. Validation reads its files into Login.
type Connector struct {
	connectors.Spec
	PasswordFile, CAFile, CertFile, KeyFile string

	login *secret.Live[connector.Login]
}

// Declare declares the settings of a connector.
func (c *Connector) Declare(s *setting.Section) {
	s.Text("name", &c.Name, "", "Up to 64 letters, digits, - and _. A server tracks the connector's position under "+
		"this name, so brokers that share a server need different ones.")
	s.Text("queue", &c.Queue, "", "Path of the queue. Its publish and consume do not apply to the connector.")
	s.Text("from", &c.From, "", "Address to receive messages from, like mqtt://HOST/TOPIC.").Address()
	s.Text("to", &c.To, "", "Address to send the queue's messages to, instead of from.").Address()
	s.Bool("listen", &c.Listen, "Listen at the address instead of dialling it. Only for zmq and nng.")
	s.Bool("lossy", &c.Lossy, "Accept that messages can be lost. It is required where nothing acknowledges them.")
	s.Choice("convert", &c.Convert, "What is kept of a message: labels, also its id, topic and content type; "+
		"body, only that; topic-frame, also its topic, as the first of two ZeroMQ frames.",
		connectors.ConvertLabels, connectors.ConvertBody, connectors.ConvertTopicFrame)
	s.Bytes("max_message_bytes", &c.MaxMessageBytes, 0, "Largest body to pass on. 0: no limit, but from zmq and "+
		"nng 1MiB or half of the queue's max_bytes, whichever is less.")
	s.Int("max_in_flight", &c.MaxInFlight, 0, "Messages that are passed on at a time. 0: 256, but 16 for each "+
		"peer of zmq and nng.").Between(0, connectors.MaxInFlight)
	s.Int("max_connections", &c.MaxConnections, 0, "Peers of a listening connector. 0: 64.").
		Between(0, connectors.MaxConnections)
	s.Text("password_file", &c.PasswordFile, "", "File with the password of the user in the address.").NamesSecret()
	s.Text("sasl", &c.Login.SASL, "", "How to log in to Kafka: plain, scram-sha-256 or scram-sha-512. Empty: plain.")
	s.Text("ca_file", &c.CAFile, "", "PEM file of the CAs to trust instead of the system's.")
	s.Text("cert_file", &c.CertFile, "", "PEM file of a client certificate.")
	s.Text("key_file", &c.KeyFile, "", "PEM file of its key.").NamesSecret()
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

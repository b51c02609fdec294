//go:build cluster

package cluster

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/connectors"
)

// maxConnectors bounds the connectors of a cluster.
const maxConnectors = 1000

// ConnectorSpec is the desired configuration of a connector. Exactly one of From (the source of the
// queue's messages) and To (their destination) is set. docs/weida/connectors.md describes the addresses
// and the other fields.
type ConnectorSpec struct {
	Name  string `json:"name"`
	Queue string `json:"queue"`
	From  string `json:"from,omitempty"`
	To    string `json:"to,omitempty"`
	// Login is stored with the cluster's resources, because any node may own the queue.
	Login connector.Login `json:"login,omitzero"`
	// Listen binds the address, on the queue's owner, instead of dialling it.
	Listen bool `json:"listen,omitempty"`
	// Lossy must be set if, and only if, the protocol has no acknowledgements.
	Lossy bool `json:"lossy,omitempty"`
	// Convert is labels (the default), body or topic-frame.
	Convert string `json:"convert,omitempty"`
	// A limit of 0 selects its default.
	MaxMessageBytes int `json:"max_message_bytes,omitempty"`
	MaxInFlight     int `json:"max_in_flight,omitempty"`
	MaxConnections  int `json:"max_connections,omitempty"`
}

// Address returns From or To, whichever is set.
func (s *ConnectorSpec) Address() string { return cmp.Or(s.From, s.To) }

// Connector is the resource of a connector. The owner of its queue runs it.
type Connector struct {
	// Generation increases with each change, and when a connector is created again under the same name.
	Generation uint64        `json:"generation"`
	Spec       ConnectorSpec `json:"spec"`
}

// ConnectorResource is a connector with its status.
type ConnectorResource struct {
	Connector Connector `json:"connector"`
	Status    Status    `json:"status"`
}

// Ready reports whether the connector is connected.
func (r *ConnectorResource) Ready() bool {
	return r.Status.Phase == Ready && r.Status.ObservedGeneration == r.Connector.Generation
}

// CreateConnector declares a connector. It fails with ErrSpec, ErrExists, or ErrNotFound if the
// queue is missing.
func (n *Node) CreateConnector(ctx context.Context, spec ConnectorSpec) error {
	invalid := func(text string) error { return fmt.Errorf("connector %s: %w: %s", spec.Name, ErrSpec, text) }
	if err := (*connectors.Spec)(&spec).Check(true); err != nil {
		return invalid(err.Error())
	}
	return n.commit(ctx, connectorPrefix+spec.Name, func() (any, error) {
		generation, all := n.seen()+1, n.connectors()
		for _, c := range all {
			if c.Spec.Name != spec.Name {
				continue
			}
			if (*connectors.Spec)(&c.Spec).Effective() != (*connectors.Spec)(&spec).Effective() {
				return nil, fmt.Errorf("connector %s: %w with other settings: change it with weida connector set",
					spec.Name, ErrExists)
			}
			return c, nil // a repeated request, or the reply to an earlier attempt was lost
		}
		if len(all) >= maxConnectors {
			return nil, invalid("too many connectors")
		}
		if q := n.queue(spec.Queue); q == nil || q.Deleting {
			return nil, fmt.Errorf("queue %s: %w", spec.Queue, ErrNotFound)
		}
		return Connector{Generation: generation, Spec: spec}, nil
	})
}

// SetConnector changes the spec of a connector, except for its name and queue. Unless the spec stays the same, the
// connector then reconnects. It fails with ErrSpec or ErrNotFound.
func (n *Node) SetConnector(ctx context.Context, name string, change func(*ConnectorSpec) error) error {
	invalid := func(err error) error { return fmt.Errorf("connector %s: %w: %w", name, ErrSpec, err) }
	return n.commit(ctx, connectorPrefix+name, func() (any, error) {
		all := n.connectors()
		i := slices.IndexFunc(all, func(c Connector) bool { return c.Spec.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("connector %s: %w", name, ErrNotFound)
		}
		now := all[i]
		spec := now.Spec
		if err := change(&spec); err != nil {
			return nil, invalid(err)
		}
		if spec == now.Spec {
			return now, nil
		}
		if spec.Name != name || spec.Queue != now.Spec.Queue {
			return nil, invalid(errors.New("its name and queue cannot change; delete it and create another"))
		}
		if err := (*connectors.Spec)(&spec).Check(true); err != nil {
			return nil, invalid(err)
		}
		return Connector{Generation: n.seen() + 1, Spec: spec}, nil
	})
}

// BackupConnectors returns the specs of all connectors, sorted by name. They include passwords and private keys.
func (n *Node) BackupConnectors() []ConnectorSpec {
	specs := []ConnectorSpec{}
	for _, c := range n.connectors() {
		specs = append(specs, c.Spec)
	}
	return specs
}

// DeleteConnector deletes a connector, which stops it.
func (n *Node) DeleteConnector(ctx context.Context, name string) error {
	exists := func() bool {
		return slices.ContainsFunc(n.connectors(), func(c Connector) bool { return c.Spec.Name == name })
	}
	if !exists() {
		return fmt.Errorf("connector %s: %w", name, ErrNotFound)
	}
	if err := errors.Join(n.kv.Purge(ctx, connectorPrefix+name), n.kv.Purge(ctx,
		statusPrefix+connectorPrefix+name)); err != nil {
		return unavailable(err)
	}
	for exists() {
		if err := n.awaitSeq(ctx, n.seen()+1); err != nil {
			return err
		}
	}
	return nil
}

// connectors returns the connector resources, sorted by name.
func (n *Node) connectors() []Connector {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.SortedFunc(maps.Values(n.cache.connectors),
		func(a, b Connector) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
}

// Connectors returns the connectors and their statuses, sorted by name. Logins are omitted.
func (n *Node) Connectors() []ConnectorResource {
	all := []ConnectorResource{}
	for _, c := range n.connectors() {
		n.mu.Lock()
		s := n.cache.status[connectorPrefix+c.Spec.Name]
		n.mu.Unlock()
		s.Phase = cmp.Or(s.Phase, Pending)
		c.Spec.Login = connector.Login{}
		all = append(all, ConnectorResource{c, s})
	}
	return all
}

// runningConnector is a connector running on this node.
type runningConnector struct {
	generation uint64
	owned      *ownership
	cancel     context.CancelFunc
}

// updateConnectors starts the connectors of the queues that this node owns, and stops all others.
func (n *Node) updateConnectors() {
	wanted := map[string]bool{}
	for _, c := range n.connectors() {
		q := n.queue(c.Spec.Queue)
		if q == nil {
			continue
		}
		n.mu.Lock()
		o := n.owned[q.Stream]
		if o != nil && (o.broker == nil || o.ctx.Err() != nil) {
			o = nil
		}
		n.mu.Unlock()
		name := c.Spec.Name
		r := n.running[name]
		if o == nil || r != nil && (r.generation != c.Generation || r.owned != o) {
			continue // an outdated one is stopped below and restarted on the next poll
		}
		wanted[name] = true
		if r == nil {
			ctx, cancel := context.WithCancel(o.ctx)
			n.running[name] = &runningConnector{c.Generation, o, cancel}
			n.work.Go(func() { n.runConnector(ctx, c, o.term) })
		}
	}
	for name, r := range n.running {
		if !wanted[name] {
			r.cancel()
			delete(n.running, name)
		}
	}
}

// runConnector keeps a connector connected, and its status current, until ctx is canceled.
func (n *Node) runConnector(ctx context.Context, c Connector, term uint64) {
	(&connectors.Connector{
		Spec: connectors.Spec(c.Spec), Client: n.opts.Name + "-" + c.Spec.Name, Runtime: n.runtime,
		URL: "weida+inproc://" + localBus + c.Spec.Queue, Level: weida.LevelReplicated, Log: n.opts.Log,
		Notes: bucketNotes{n.kv, notesPrefix + c.Spec.Name},
		Header: func(in *connector.Message) weida.Meta {
			m := &broker.Message{ID: in.ID, Topic: in.Topic, ContentType: in.ContentType, Body: in.Body}
			if m.ID != (broker.ID{}) { // scope the id to the connector, so that producers cannot suppress the message
				m.Known = sha256.Sum256(append([]byte(connectorPrefix+c.Spec.Name+"\x00"), m.ID[:]...))
			}
			return broker.ForwardMessage(m)
		},
		Changed: func(problem error) {
			status := Status{ObservedGeneration: c.Generation, Phase: Ready, Term: term}
			if problem != nil {
				status.Phase, status.Reason = Degraded, problem.Error()
			}
			n.report(ctx, connectorPrefix+c.Spec.Name, status)
		},
	}).Run(ctx)
}

// sendToOwner sends a message to a queue's owner and returns nil once a majority has stored it.
func sendToOwner(ctx context.Context, to *weida.Requester, meta weida.Meta, body []byte) error {
	reply, err := to.Request(ctx, meta, body)
	if err != nil {
		return err
	}
	if _, err := reply.Collect(0); err != nil {
		return err
	}
	if level := reply.Meta().Achieved; level.Value < weida.LevelReplicated {
		return fmt.Errorf("the queue confirmed only %v", level.Value)
	}
	return nil
}

// bucketNotes keeps a connector's notes in the bucket. They outlast the connector, as its session on the
// server does.
type bucketNotes struct {
	kv  jetstream.KeyValue
	key string
}

func (b bucketNotes) Load(ctx context.Context) (string, error) {
	entry, err := b.kv.Get(ctx, b.key)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return string(entry.Value()), nil
}

func (b bucketNotes) Save(ctx context.Context, text string) error {
	_, err := b.kv.PutString(ctx, b.key, text)
	return err
}

package zmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/seedtest"
)

// party is a socket of this library or of libzmq.
type party interface {
	bind(endpoint string) string
	connect(endpoint string)
	subscribe(prefix string)
	send(frames [][]byte) error
	// receive returns context.DeadlineExceeded after the timeout.
	receive(timeout time.Duration) ([][]byte, error)
	// awaitPeers waits until this many connections have been made, and this many have ended.
	awaitPeers(connections, ends int)
	close()
}

// role describes a socket for either library.
type role struct {
	Kind      kind
	Identity  string
	Mechanism string
	IsServer  bool
	// A client sends these, and a server demands them.
	Username, Password string
	Keys               keys
	tuning
}

type keys struct{ ServerPublic, ServerSecret, ClientPublic, ClientSecret string }

func newRole(k kind, mechanism string, isServer bool, pairs keys) role {
	return role{Kind: k, Mechanism: mechanism, IsServer: isServer, Username: "ada", Password: "sesame", Keys: pairs}
}

func newKeys() (k keys) {
	k.ServerPublic, k.ServerSecret = NewCurveKeys()
	k.ClientPublic, k.ClientSecret = NewCurveKeys()
	return k
}

func (r role) options() Options {
	o := Options{
		Identity: r.Identity, Linger: cmp.Or(r.Linger, patience),
		SendHighWaterMark: r.SendQueue, ReceiveHighWaterMark: r.ReceiveQueue,
		KeepSubscriptions: r.keepSubscriptions, HeartbeatWhenIdle: r.heartbeatWhenIdle,
	}
	if r.Heartbeat > 0 {
		o.HeartbeatInterval = r.Heartbeat
		o.HeartbeatTimeout = cmp.Or(r.HeartbeatTimeout, patience)
	}
	switch {
	case r.Mechanism == "PLAIN" && r.IsServer:
		o.Security = PlainServer()
		o.Authorize = func(p Peer) error { return refuseUnless(p.Username == r.Username && p.Password == r.Password) }
	case r.Mechanism == "PLAIN":
		o.Security = PlainClient(r.Username, r.Password)
	case r.Mechanism == "CURVE" && r.IsServer:
		o.Security = CurveServer(r.Keys.ServerSecret)
		o.Authorize = func(p Peer) error { return refuseUnless(p.PublicKey == r.Keys.ClientPublic) }
	case r.Mechanism == "CURVE":
		o.Security = CurveClient(r.Keys.ServerPublic, r.Keys.ClientSecret)
	}
	return o
}

func refuseUnless(isKnown bool) error {
	if !isKnown {
		return errors.New("a stranger")
	}
	return nil
}

type library func(*testing.T, role) party

func ours(t *testing.T, r role) party { return newNode(t, r.Kind, r.options()) }

// eachPair runs a test for every valid ordered pair of types, as RFC 37 lists them.
func eachPair(t *testing.T, test func(t *testing.T, hub, spoke kind)) {
	const pairs = "REQ-REP REQ-ROUTER REP-REQ REP-DEALER DEALER-REP DEALER-DEALER DEALER-ROUTER ROUTER-REQ " +
		"ROUTER-DEALER ROUTER-ROUTER PUB-SUB PUB-XSUB XPUB-SUB XPUB-XSUB SUB-PUB SUB-XPUB XSUB-PUB XSUB-XPUB " +
		"PUSH-PULL PULL-PUSH PAIR-PAIR"
	for pair := range strings.FieldsSeq(pairs) {
		hub, spoke, _ := strings.Cut(pair, "-")
		t.Run(pair, func(t *testing.T) {
			t.Parallel()
			test(t, kind(hub), kind(spoke))
		})
	}
}

// star is one socket with three peers, or with one if it is a PAIR. The hub is the security mechanism's server.
type star struct {
	hubKind, spokeKind       kind
	hubLibrary, spokeLibrary library
	mechanism                string
	hubBinds                 bool
	endpoint                 func() string // returns a new one to bind
}

type member struct {
	party
	kind kind
	name string
}

// run exchanges messages, restarts one peer, and exchanges messages again.
func (s star) run(t *testing.T) {
	pairs := newKeys()
	create := func(l library, k kind, name string, isServer bool) member {
		r := newRole(k, s.mechanism, isServer, pairs)
		if s.hubKind == "ROUTER" && s.spokeKind == "ROUTER" {
			r.Identity = name
		}
		m := member{l(t, r), k, name}
		if k == "SUB" || k == "XSUB" {
			m.subscribe("only " + name + ":")
			m.subscribe("all")
		}
		return m
	}
	hub := create(s.hubLibrary, s.hubKind, "hub", true)
	spokes := make([]member, 3)
	if s.hubKind == "PAIR" {
		spokes = spokes[:1]
	}

	var endpoint string // that of the last spoke
	if s.hubBinds {
		endpoint = hub.bind(s.endpoint())
	}
	for i := range spokes {
		spokes[i] = create(s.spokeLibrary, s.spokeKind, fmt.Sprint("spoke ", i), false)
		if s.hubBinds {
			spokes[i].connect(endpoint)
		} else {
			endpoint = spokes[i].bind(s.endpoint())
			hub.connect(endpoint)
		}
		spokes[i].awaitPeers(1, 0)
	}
	hub.awaitPeers(len(spokes), 0)
	exchange(t, "first", hub, spokes)

	last := &spokes[len(spokes)-1]
	last.close()
	hub.awaitPeers(len(spokes), 1)
	// A ROUTER of libzmq keeps the first identity at an endpoint that it connects to. At one that it binds, it ignores
	// a peer whose identity it has not released yet.
	name := last.name
	if s.hubBinds {
		name = "successor"
	}
	*last = create(s.spokeLibrary, s.spokeKind, name, false)
	if s.hubBinds {
		last.connect(endpoint)
	} else {
		last.bind(endpoint)
	}
	last.awaitPeers(1, 0)
	hub.awaitPeers(len(spokes)+1, 1)
	exchange(t, "second", hub, spokes)
}

// sizes are around the change from short to long frames, with and without encryption, and beyond a batch.
var sizes = []int{0, 222, 223, 255, 256, 300_000}

// payload returns two frames: a label, and bytes that follow from it.
func payload(label string, size int) [][]byte {
	var seed [32]byte
	copy(seed[:], fmt.Sprint(crc32.ChecksumIEEE([]byte(label))))
	body := make([]byte, size)
	_, _ = rand.NewChaCha8(seed).Read(body) // it never fails
	return [][]byte{[]byte(label), body}
}

// payloads returns count messages of every size.
func payloads(label string, count int) (messages [][][]byte) {
	for i := range count * len(sizes) {
		messages = append(messages, payload(fmt.Sprintf("%s #%02d", label, i), sizes[i%len(sizes)]))
	}
	return messages
}

func exchange(t *testing.T, round string, hub member, spokes []member) {
	switch {
	case hub.kind.publishes():
		broadcast(t, round, []member{hub}, spokes)
	case spokes[0].kind.publishes():
		broadcast(t, round, spokes, []member{hub})
	case hub.kind.queuesAhead() || spokes[0].kind == "ROUTER":
		converse(t, round, []member{hub}, spokes)
	default:
		converse(t, round, spokes, []member{hub})
	}
}

// converse checks that each server gets an equal share of the clients' messages, whole, once and in order, and that
// its echoes return to the right client.
func converse(t *testing.T, round string, clients, servers []member) {
	var tasks []func() error
	unseen := make(map[string][][]byte)
	for _, client := range clients {
		messages := payloads(round+" from "+client.name, len(servers))
		for _, m := range messages {
			unseen[string(m[0])] = m
		}
		tasks = append(tasks, func() error { return client.ask(messages, servers) })
	}
	shares := make([][][][]byte, len(servers))
	for i, server := range servers {
		tasks = append(tasks, func() (err error) {
			shares[i], err = server.echo(len(clients) * len(sizes))
			return err
		})
	}
	together(t, tasks...)

	for i, share := range shares {
		latest := make(map[string]string)
		for _, m := range share {
			label := string(m[0])
			client, number, _ := strings.Cut(label, "#")
			if !equal(m, unseen[label]) || number <= latest[client] {
				t.Fatalf("%s got %q changed, twice or out of order", servers[i].name, label)
			}
			delete(unseen, label)
			latest[client] = number
		}
	}
}

func (m member) ask(messages [][][]byte, servers []member) error {
	for i, message := range messages {
		switch m.kind {
		case "DEALER":
			message = slices.Concat(texts(""), message)
		case "ROUTER":
			message = slices.Concat(texts(servers[i%len(servers)].name), message)
		}
		if err := m.send(message); err != nil {
			return fmt.Errorf("%s: send: %w", m.name, err)
		}
		if m.kind == "PUSH" {
			continue
		}
		echo, err := m.receive(patience)
		if err != nil || !equal(echo, message) {
			return fmt.Errorf("%s: got the echo %.30q, %v; want %.30q", m.name, echo, err, message)
		}
	}
	return nil
}

// echo returns the payloads of the messages that it has received.
func (m member) echo(count int) (received [][][]byte, err error) {
	for range count {
		frames, err := m.receive(patience)
		if err != nil || len(frames) < 2 {
			return nil, fmt.Errorf("%s: after %d messages, got %.30q, %v", m.name, len(received), frames, err)
		}
		received = append(received, frames[len(frames)-2:])
		if m.kind == "PULL" {
			continue
		}
		if err := m.send(frames); err != nil {
			return nil, fmt.Errorf("%s: send: %w", m.name, err)
		}
	}
	return received, nil
}

// broadcast checks that each subscriber gets exactly what it has subscribed to, whole and in order.
func broadcast(t *testing.T, round string, publishers, subscribers []member) {
	for _, publisher := range publishers {
		for _, subscriber := range subscribers {
			probe(t, publisher, subscriber, "only "+subscriber.name+":")
			probe(t, publisher, subscriber, "all")
		}
	}
	for _, publisher := range publishers {
		must(t, publisher.send(payload("unwanted", 1)))
		for _, subscriber := range subscribers {
			must(t, publisher.send(payload("only "+subscriber.name+":", 1)))
		}
		common := payloads("all "+round+" from "+publisher.name, 1)
		for _, m := range common {
			must(t, publisher.send(m))
		}
		for _, subscriber := range subscribers {
			for _, want := range append([][][]byte{payload("only "+subscriber.name+":", 1)}, common...) {
				got, err := subscriber.receive(patience)
				for err == nil && len(got) == 1 { // a late probe
					got, err = subscriber.receive(patience)
				}
				if err != nil || !equal(got, want) {
					t.Fatalf("%s got %.30q, %v; want %.30q", subscriber.name, got, err, want)
				}
			}
		}
	}
}

// probe publishes until a subscription has taken effect, which ZeroMQ shows to a PUB socket in no other way.
func probe(t *testing.T, publisher, subscriber member, prefix string) {
	want := texts(fmt.Sprint(prefix, seedtest.Rand(t).Uint64()))
	for ctx := bounded(t); ctx.Err() == nil; {
		must(t, publisher.send(want))
		for {
			got, err := subscriber.receive(20 * time.Millisecond)
			if errors.Is(err, context.DeadlineExceeded) {
				break
			}
			must(t, err)
			if equal(got, want) {
				return
			}
		}
	}
	t.Fatalf("%s never heard from %s about %q", subscriber.name, publisher.name, prefix)
}

func TestEveryPairOfSocketsOnEachTransport(t *testing.T) {
	eachPair(t, func(t *testing.T, hub, spoke kind) {
		s := star{hubKind: hub, spokeKind: spoke, hubLibrary: ours, spokeLibrary: ours}
		t.Run("tcp", func(t *testing.T) {
			s.mechanism = "CURVE"
			s.hubBinds = true
			s.endpoint = func() string { return anyPort }
			s.run(t)
		})
		t.Run("ipc", func(t *testing.T) {
			s.mechanism = "PLAIN"
			s.hubBinds = false
			s.endpoint = func() string { return "ipc://" + socketPath(t) }
			s.run(t)
		})
		t.Run("inproc", func(t *testing.T) {
			shared := new(Context)
			s.hubLibrary = func(t *testing.T, r role) party {
				return newNode(t, r.Kind, Options{Identity: r.Identity, Context: shared})
			}
			s.spokeLibrary = s.hubLibrary
			s.endpoint = func() string { return fmt.Sprint("inproc://", rand.Uint64()) }
			s.run(t)
		})
	})
}

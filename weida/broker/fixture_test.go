package broker_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a broker on a simulated network.
type fixture struct {
	t        *testing.T
	net      *simnet.Network
	b        *broker.Broker
	rt       *weida.Runtime
	url      string // without a path
	stop     context.CancelFunc
	serveErr chan error
}

func newFixture(t *testing.T, o broker.Options) *fixture {
	t.Helper()
	return newFixtureWith(t, weida.Options{}, o)
}

func newFixtureWith(t *testing.T, links weida.Options, o broker.Options) *fixture {
	t.Helper()
	w := &fixture{t: t, net: simnet.New(1, simnet.Conditions{}), serveErr: make(chan error, 1)}
	w.rt = w.runtime(links)
	id, err := weida.GenerateIdentity()
	must(t, err)
	l := w.rt.Listener()
	binding, err := l.BindPacketConn(w.net.Listen(), weida.ServerTLS{Identity: id})
	must(t, err)
	w.url = fmt.Sprintf("weida://%v@%v", id.Fingerprint(), binding.Addr())
	w.b, err = broker.New(l, o)
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	w.stop = cancel
	go func() { w.serveErr <- w.b.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		must(t, <-w.serveErr)
	})
	return w
}

func (w *fixture) runtime(o weida.Options) *weida.Runtime {
	w.t.Helper()
	o.DialFrom = w.net.Listen()
	rt, err := weida.NewRuntime(o)
	must(w.t, err)
	w.t.Cleanup(func() {
		must(w.t, rt.Shutdown())
		_ = o.DialFrom.Close() // it may never have been used
	})
	return rt
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func (w *fixture) producer(path string) *weida.Peer {
	w.t.Helper()
	p := w.runtime(weida.Options{}).Peer(weida.ClientTLS{})
	must(w.t, p.Connect(deadline(w.t), w.url+path))
	return p
}

// request sends a message as an exchange and returns the level of its confirm.
func request(t *testing.T, p *weida.Peer, meta weida.Meta, body string) (weida.Level, error) {
	t.Helper()
	out, reply, err := p.OpenBi(deadline(t), meta)
	must(t, err)
	defer out.Cancel()
	if _, err := io.WriteString(out, body); err == nil {
		if receipt, err := out.Finish(); err == nil {
			receipt.Discard()
		}
	}
	in, err := reply.Recv()
	if err != nil {
		return 0, err
	}
	rest, err := in.Collect(1)
	must(t, err)
	if len(rest) != 0 {
		t.Errorf("a confirm with a payload: %q", rest)
	}
	return in.Meta().Achieved.Value, nil
}

func (w *fixture) confirmed(p *weida.Peer, bodies ...string) {
	w.t.Helper()
	for _, body := range bodies {
		if _, err := request(w.t, p, weida.Meta{}, body); err != nil {
			w.t.Fatalf("%q: %v", body, err)
		}
	}
}

// consumer returns a subscriber with credit.
func (w *fixture) consumer(o weida.Options, path, filter string, limit uint64) *weida.Subscriber {
	w.t.Helper()
	s := w.runtime(o).Subscriber(weida.ClientTLS{})
	must(w.t, s.Subscribe(filter))
	must(w.t, s.Connect(deadline(w.t), w.url+path))
	must(w.t, s.Grant(filter, limit))
	return s
}

// next receives a delivery and formats it as "body/attempt". The caller settles or returns it
// through its reporter.
func next(t *testing.T, s *weida.Subscriber) (string, *weida.IncomingTransfer) {
	t.Helper()
	in, err := s.Recv(deadline(t))
	must(t, err)
	body, err := in.Collect(1 << 20)
	must(t, err)
	if got := in.Reporter().Levels(); !slices.Equal(got, []weida.Level{weida.LevelProcessed}) {
		t.Errorf("requested levels %v, want Processed", got)
	}
	return fmt.Sprintf("%s/%d", body, in.Meta().DeliveryAttempt), in
}

// settle reports the whole delivery as processed.
func settle(in *weida.IncomingTransfer) {
	in.Reporter().Report(weida.LevelProcessed, in.Meta().ContentLen.Value)
	in.Reporter().Finish()
}

func (w *fixture) want(s *weida.Subscriber, deliveries ...string) {
	w.t.Helper()
	for _, want := range deliveries {
		got, in := next(w.t, s)
		if got != want {
			w.t.Fatalf("got %s, want %s", got, want)
		}
		settle(in)
	}
}

// until waits until the queue's stats satisfy ok.
func (w *fixture) until(path string, ok func(broker.QueueStats) bool) {
	w.t.Helper()
	ctx := deadline(w.t)
	for {
		st, exists := w.b.Stats(path)
		if !exists || ctx.Err() != nil {
			w.t.Fatalf("%s: %+v", path, st)
		}
		if ok(st) {
			return
		}
	}
}

func (w *fixture) untilEmpty(path string) {
	w.t.Helper()
	w.until(path, func(st broker.QueueStats) bool { return st.Messages == 0 })
}

// store is a Memory with a configurable level. Tests can make it fail or block.
type store struct {
	broker.Memory
	level wire.Level
	gate  chan struct{} // if not nil, each Append first receives from it

	mu      sync.Mutex
	fail    error
	appends [][]broker.Op
}

func (s *store) Level() wire.Level { return s.level }

func (s *store) Append(ops []broker.Op) []error {
	if s.gate != nil {
		<-s.gate
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.appends = append(s.appends, slices.Clone(ops))
	if s.fail != nil {
		return slices.Repeat([]error{s.fail}, len(ops))
	}
	return nil
}

func (s *store) failWith(err error) {
	s.mu.Lock()
	s.fail = err
	s.mu.Unlock()
}

func oneQueue(path string, c broker.Config) broker.Options {
	return broker.Options{Queues: []broker.QueueOptions{{Path: path, Config: c}}}
}

package weida

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/transporttest"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/Microsoft/go-winio.ioCompletionProcessor"))
}

// rig is a network with runtimes on it, all of which are shut down when the test ends.
type rig struct {
	t       testing.TB
	net     *simnet.Network
	buses   Buses
	over    Carrier // used by the servers
	servers int
}

func newRig(t testing.TB) *rig { return &rig{t: t, net: simnet.New(1, simnet.Conditions{})} }

// overSystem is this platform's carrier for inter-process links.
var overSystem = map[bool]Carrier{false: OverUnix, true: OverPipe}[runtime.GOOS == "windows"]

// The Web binding, set in web_test.go. It runs on loopback, not on the rig's network.
var (
	RigDialWeb = Options{}.DialWeb
	RigBindWeb func(*Listener, string, ServerTLS) (*Binding, error)
)

// overEach runs a test over each carrier.
func overEach(t *testing.T, run func(t *testing.T, r *rig)) {
	for _, over := range []Carrier{OverQUIC, OverInproc, overSystem, OverWeb} {
		t.Run(over.Scheme(), func(t *testing.T) {
			r := newRig(t)
			r.over = over
			run(t, r)
		})
	}
}

// hasKeys reports whether peers on the rig's carrier are identified by keys.
func (r *rig) hasKeys() bool { return r.over == OverQUIC || r.over == OverWeb }

// runtime creates a runtime with its own socket on the network.
func (r *rig) runtime(o Options) *Runtime {
	r.t.Helper()
	if o.DialFrom == nil {
		o.DialFrom = r.net.Listen()
	}
	o.Buses, o.DialWeb = &r.buses, RigDialWeb
	rt, err := NewRuntime(o)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		if err := rt.Shutdown(); err != nil {
			r.t.Error(err)
		}
		_ = o.DialFrom.Close() // it may never have been used
	})
	return rt
}

// server is a runtime with a listener and one binding.
type server struct {
	*Listener
	rt      *Runtime
	binding *Binding
	id      *Identity
}

// server creates a server. Over QUIC it gets a new identity.
func (r *rig) server(o Options) *server {
	r.t.Helper()
	if r.over == OverQUIC {
		return r.serverAt(o, r.net.Listen(), generate(r.t))
	}
	rt := r.runtime(o)
	s := &server{Listener: rt.Listener(), rt: rt}
	s.binding = r.bind(s)
	return s
}

// bind adds a binding to s on the rig's carrier.
func (r *rig) bind(s *server) *Binding {
	r.t.Helper()
	r.servers++
	switch r.over {
	case overSystem:
		if overSystem == OverPipe {
			return bindPipe(r.t, s.Listener, fmt.Sprintf("weida-test-%d-%p-%d", os.Getpid(), r, r.servers))
		}
		return must1(s.BindUnix(filepath.Join(r.t.TempDir(), "s")))(r.t)
	case OverWeb:
		if s.id == nil {
			s.id = generate(r.t)
		}
		return must1(RigBindWeb(s.Listener, testaddr.Reserve(r.t), ServerTLS{Identity: s.id}))(r.t)
	case OverInproc:
		return must1(s.BindInproc(fmt.Sprintf("bus %d", r.servers)))(r.t)
	}
	return must1(s.BindPacketConn(r.net.Listen(), ServerTLS{Identity: s.id}))(r.t)
}

// bindPipe binds to a pipe.
func bindPipe(t testing.TB, l *Listener, name string) *Binding {
	t.Helper()
	b := must1(l.BindPipe(name))(t)
	transporttest.TouchPipe(name)
	return b
}

// restart creates a server with the address and key of one that has shut down.
func (r *rig) restart(was *server) *server {
	r.t.Helper()
	if r.over == OverQUIC {
		return r.serverAt(Options{}, must1(r.net.ListenAt(was.binding.Addr()))(r.t), was.id)
	}
	rt := r.runtime(Options{})
	s := &server{Listener: rt.Listener(), rt: rt}
	if r.over == OverWeb {
		s.id = was.id
		s.binding = must1(RigBindWeb(s.Listener, was.binding.Addr().String(), ServerTLS{Identity: s.id}))(r.t)
	} else if r.over == overSystem {
		if name := was.binding.Addr().String(); overSystem == OverPipe {
			s.binding = bindPipe(r.t, s.Listener, name)
		} else {
			s.binding = must1(s.BindUnix(name))(r.t)
		}
	} else {
		s.binding = must1(s.BindInproc(was.binding.Addr().String()))(r.t)
	}
	return s
}

func (r *rig) serverAt(o Options, socket net.PacketConn, id *Identity) *server {
	r.t.Helper()
	rt := r.runtime(o)
	l := rt.Listener()
	b, err := l.BindPacketConn(socket, ServerTLS{Identity: id})
	if err != nil {
		r.t.Fatal(err)
	}
	return &server{l, rt, b, id}
}

// url is the address of a path.
func (s *server) url(path string) string {
	if _, web := s.binding.Addr().(*net.TCPAddr); web || s.id == nil {
		return s.binding.URL(path)
	}
	return fmt.Sprintf("weida://%v@%v%s", s.id.Fingerprint(), s.binding.Addr(), path)
}

func must1[T any](v T, err error) func(t testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantErr(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

// collect reads all of a transfer.
func collect(t testing.TB, in *IncomingTransfer) string {
	t.Helper()
	b, err := in.Collect(64 << 20)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// dialling is any dialling endpoint.
type dialling interface {
	Connect(ctx context.Context, url string) error
	PeerCount() int
	Events() *Events
}

func connect(t testing.TB, d dialling, urls ...string) {
	t.Helper()
	for _, url := range urls {
		check(t, d.Connect(t.Context(), url))
	}
}

// echo answers every request of a replier with its body, until the replier is closed.
func echo(t testing.TB, r *Replier) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			req, err := r.Accept(context.Background())
			if err != nil {
				return
			}
			body := req.TakeBody()
			reply, err := req.Reply(context.Background(), Meta{ContentType: body.Meta().ContentType})
			if err != nil {
				body.Close()
				continue
			}
			if _, err := io.Copy(reply, body); err != nil {
				body.Close()
				reply.Cancel()
				continue
			}
			if d, err := reply.Finish(); err == nil {
				d.Discard()
			}
		}
	}()
	t.Cleanup(func() {
		_ = r.Close()
		<-done
	})
}

// deadline returns a context with a generous timeout.
func deadline(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// yield lets other goroutines run in a polling loop.
func yield() { runtime.Gosched() }

func generate(t testing.TB) *Identity { return must1(GenerateIdentity())(t) }

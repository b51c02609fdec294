package fleet

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
)

// fakeBroker is a listener with one queue. It records each message and confirms it at a fixed
// level.
type fakeBroker struct {
	id   *weida.Identity
	addr string
	rt   *weida.Runtime
	done chan struct{}

	mu  sync.Mutex
	got []string // guarded by mu
	ids map[string]bool
}

// newFakeBroker starts a listener at addr. If id is nil, it generates an identity.
func newFakeBroker(t *testing.T, addr string, id *weida.Identity, clients *weida.Trust, level weida.Level) *fakeBroker {
	t.Helper()
	e := &fakeBroker{id: id, done: make(chan struct{}), ids: map[string]bool{}}
	var err error
	if e.id == nil {
		if e.id, err = weida.GenerateIdentity(); err != nil {
			t.Fatal(err)
		}
	}
	var offered weida.Guarantees
	if level == weida.LevelStored {
		offered = weida.Guarantees{Acknowledgement: weida.AckStored, Durability: weida.Flushed}
	}
	if e.rt, err = weida.NewRuntime(weida.Options{Offered: offered}); err != nil {
		t.Fatal(err)
	}
	l := e.rt.Listener()
	replier, err := l.Replier("/orders")
	if err != nil {
		t.Fatal(err)
	}
	binding, err := l.BindQUIC(addr, weida.ServerTLS{Identity: e.id, ClientTrust: clients})
	if err != nil {
		t.Fatal(err)
	}
	e.addr = binding.Addr().String()
	go func() {
		defer close(e.done)
		for {
			r, err := replier.Accept(context.Background())
			if err != nil {
				return
			}
			e.take(r, level)
		}
	}()
	t.Cleanup(func() { e.stop(t) })
	return e
}

func (e *fakeBroker) take(r *weida.IncomingRequest, level weida.Level) {
	defer r.Close()
	body, err := r.Body().Collect(record.MaxBytes)
	if err != nil {
		return
	}
	id, _ := r.Meta().Extension(64)
	e.mu.Lock()
	e.got = append(e.got, string(body))
	e.ids[id] = true
	e.mu.Unlock()
	// the daemon may have been stopped
	_ = r.Respond(context.Background(), weida.Meta{Achieved: weida.Some(level)}, nil)
}

func (e *fakeBroker) stop(t *testing.T) {
	if err := e.rt.Shutdown(); err != nil {
		t.Error(err)
	}
	<-e.done
}

func (e *fakeBroker) url(pin weida.Fingerprint) string {
	return fmt.Sprintf("weida://%v@%s/orders", pin, e.addr)
}

// payloads returns the received payloads, sorted, and the number of distinct record ids.
func (e *fakeBroker) payloads() ([]string, int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(slices.Values(e.got)), len(e.ids)
}

// Records arrive with their ids at the queue named on the command line, and the status shows the
// destination and weir's own key.
func TestWeidaSink(t *testing.T) {
	end := newFakeBroker(t, "127.0.0.1:0", nil, nil, weida.LevelStored)
	dir := filepath.Join(t.TempDir(), "data")
	url := end.url(end.id.Fingerprint())
	p := weirtest.Start(t, dir, "--sink", "weida", "--sink-url", url)
	want := []string{"one", "three", "two"}
	for _, text := range want {
		weirtest.PushText(t, dir, text)
	}
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 && s.Shards[0].Drain.Delivered == 3 })
	if got, ids := end.payloads(); !slices.Equal(got, want) || ids != 3 {
		t.Errorf("got %q with %d ids, want %q", got, ids, want)
	}
	id, err := weida.OpenIdentityDir(filepath.Join(dir, "identity"))
	if err != nil {
		t.Fatal(err)
	}
	own, err := id.Current()
	if err != nil {
		t.Fatal(err)
	}
	out, err := weirtest.Run(t, dir, "status")
	for _, words := range []string{"weida " + url, own.Fingerprint().String()} {
		if err != nil || !strings.Contains(out, words) {
			t.Errorf("the status lacks %q: %v\n%s", words, err, out)
		}
	}
	if !strings.Contains(p.Log.String(), own.Fingerprint().String()) {
		t.Errorf("the log lacks this weir's key:\n%s", p.Log)
	}
}

// The status reports a problem with the broker or its address, and what to do. Once it is fixed, by
// a reload or a restart, the records arrive.
func TestWeidaSinkHeld(t *testing.T) {
	other, err := weida.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	memory := newFakeBroker(t, "127.0.0.1:0", nil, nil, weida.LevelAccepted)
	good := newFakeBroker(t, "127.0.0.1:0", nil, nil, weida.LevelStored)
	strangers := weida.TrustPins(other.Fingerprint())
	closed := newFakeBroker(t, "127.0.0.1:0", nil, &strangers, weida.LevelStored)
	url := good.url(good.id.Fingerprint())
	for _, tc := range []struct {
		name, url, more string
		words           []string
		restart         bool
	}{
		{
			name: "wrong pin, reload", url: good.url(other.Fingerprint()),
			words: []string{"different key", good.id.Fingerprint().String()},
		},
		{
			name: "wrong pin, restart", url: good.url(other.Fingerprint()), words: []string{"different key"},
			restart: true,
		},
		{name: "no such queue", url: url + "/new", words: []string{`no queue at "/orders/new"`}},
		{
			name: "memory only", url: memory.url(memory.id.Fingerprint()),
			words: []string{"does not guarantee", `sink.weida.required_ack = "stored"`},
		},
		{
			name: "unknown client key", url: closed.url(closed.id.Fingerprint()),
			words: []string{"add this one: sha256:"},
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			base := t.TempDir()
			dir, file := filepath.Join(base, "data"), filepath.Join(base, "weir.toml")
			text := func(url string) string {
				return fmt.Sprintf("[sink]\ntype = \"weida\"\n[sink.weida]\nurl = %q\n", url)
			}
			weirtest.WriteFile(t, file, text(tc.url))
			p := weirtest.Start(t, dir, "--config", file)
			weirtest.PushText(t, dir, tc.name)
			st := weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Shards[0].Drain.State == "held" })
			if !st.Ready || len(st.Warnings) != 1 || st.Backlog != 1 {
				t.Errorf("held: %+v", st)
			}
			for _, words := range append(tc.words, "weir reload") {
				if !strings.Contains(st.Warnings[0], words) {
					t.Errorf("the warning lacks %q: %s", words, st.Warnings[0])
				}
			}
			weirtest.WriteFile(t, file, text(url))
			if tc.restart {
				if code := p.Stop(); code != 0 {
					t.Fatalf("exit status %d\n%s", code, p.Log)
				}
				weirtest.Start(t, dir, "--config", file)
			} else if out, err := weirtest.Run(t, dir, "reload"); err != nil ||
				!strings.Contains(out, "changed: sink.weida.url\n") {
				t.Fatalf("reload: %v\n%s", err, out)
			}
			weirtest.AwaitEmpty(t, dir)
			if got, _ := good.payloads(); !slices.Contains(got, tc.name) {
				t.Errorf("got %q, want %q among it", got, tc.name)
			}
		})
	}
}

// weir stops in time on SIGTERM while the broker withholds its confirm, and resends the record on
// the next start.
func TestWeidaSinkStops(t *testing.T) {
	rt, err := weida.NewRuntime(weida.Options{Offered: weida.Guarantees{
		Acknowledgement: weida.AckStored,
		Durability:      weida.Flushed,
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := rt.Shutdown(); err != nil {
			t.Error(err)
		}
	})
	id, err := weida.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	l := rt.Listener()
	replier, err := l.Replier("/orders")
	if err != nil {
		t.Fatal(err)
	}
	binding, err := l.BindQUIC("127.0.0.1:0", weida.ServerTLS{Identity: id})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "weir.toml")
	url := fmt.Sprintf("weida://%v@%s/orders", id.Fingerprint(), binding.Addr())
	weirtest.WriteFile(t, file, fmt.Sprintf("shutdown_timeout = \"2s\"\n[sink]\ntype = \"weida\"\n[sink.weida]\nurl = %q\n",
		url))
	dir := filepath.Join(t.TempDir(), "data")
	p := weirtest.Start(t, dir, "--config", file)
	weirtest.PushText(t, dir, "held")
	held, err := replier.Accept(t.Context()) // never confirmed
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	if code := p.Stop(); code != 0 {
		t.Fatalf("exit status %d\n%s", code, p.Log)
	}
	weirtest.Start(t, dir, "--config", file)
	again, err := replier.Accept(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	first, _ := held.Meta().Extension(64)
	if second, _ := again.Meta().Extension(64); first == "" || second != first {
		t.Errorf("the second time the record has the id %x, the first time %x", second, first)
	}
	if err := again.Respond(t.Context(), weida.Meta{Achieved: weida.Some(weida.LevelStored)}, nil); err != nil {
		t.Fatal(err)
	}
	weirtest.AwaitEmpty(t, dir)
}

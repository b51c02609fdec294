package daemon

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
)

func named(name string) func(admin.Condition) bool {
	return func(c admin.Condition) bool { return c.Name == name }
}

func (r *stallRig) restoreSockets() {
	for _, l := range r.inputs.listeners.all {
		l.Restore()
	}
}

// displace puts a regular file in the place of a socket, until the rig is released.
func (r *stallRig) displace(socket string) {
	r.check(os.WriteFile(socket+".new", nil, 0o600))
	r.check(os.Rename(socket+".new", socket))
	r.restoreSockets()
	r.arrived.Store(true)
	r.senders.Go(func() {
		<-r.released
		r.check(os.Remove(socket))
		r.restoreSockets()
	})
}

// hangSecrets stops the next look at the secrets of the hub.
func (r *stallRig) hangSecrets() {
	cfg := r.settings.config()
	secrets, file := cfg.SecretFiles(), filepath.Join(r.t.TempDir(), "ca")
	for i := range secrets {
		secrets[i].Files = []string{file}
		secrets[i].Check = func(string) error {
			r.hook("secret")
			return nil
		}
	}
	r.check(os.WriteFile(file, []byte("old"), 0o600))
	r.reloader.secrets.Set(secrets)
	r.stopAt.Store("secret")
	r.check(os.WriteFile(file, []byte("new"), 0o600))
}

func TestEveryListenerIsWatchedAndAnIdleOneIsWell(t *testing.T) {
	certificates := t.TempDir()
	for name, text := range newSecrets(t, "producer").files {
		if err := os.WriteFile(filepath.Join(certificates, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r := startStallRig(t, "source.weida.web_listen", testaddr.Reserve(t), "listener.tls.listen", testaddr.Reserve(t),
		"listener.tls.cert_file", certificates+"/cert", "listener.tls.key_file", certificates+"/key",
		"listener.tls.ca_file", certificates+"/ca")
	cfg := r.settings.config()
	want := []string{cfg.Socket.Path, cfg.Admin.Socket}
	for _, key := range []string{
		"admin.listen", "source.http.listen", "source.otlp.listen", "source.weida.web_listen", "listener.tls.listen",
	} {
		want = append(want, r.flags[key])
	}
	var got []string
	for _, l := range r.inputs.listeners.all {
		got = append(got, l.Addr().String())
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("%q are watched, want %q", got, want)
	}
	// Looks without time between them also catch a call that is under way.
	launchtest.Until(t, "readiness after an idle minute", func() bool {
		st := r.lookForAMinute()
		return st.Ready && !slices.ContainsFunc(st.Conditions, named("admin_unreachable"))
	})
}

func TestALostSocketFailsOnlyTheProbesThatDependOnIt(t *testing.T) {
	r := startStallRig(t)
	r.displace(r.settings.config().Socket.Path)
	launchtest.Until(t, "the stall", func() bool {
		st := r.lookForAMinute()
		return len(st.NotReady) == 1 && slices.ContainsFunc(st.Conditions, named("source_unreachable"))
	})
	r.request(http.MethodGet, r.flags["admin.listen"]+"/readyz", http.StatusServiceUnavailable)
	ready := &readiness{status: r.Status}
	if ready.accepts(intake.Socket) || !ready.accepts(intake.HTTP) {
		t.Errorf("only the socket should be closed: %v", ready.conditions)
	}
	close(r.released)
	r.senders.Wait()
}

func TestRemovedSocketsComeBackByThemselves(t *testing.T) {
	t.Parallel() // it waits for a beat
	r := startStallRig(t)
	cfg := r.settings.config()
	r.check(errors.Join(os.Remove(cfg.Socket.Path), os.Remove(cfg.Admin.Socket)))
	launchtest.Until(t, "both files", func() bool {
		_, ofProducers := os.Stat(cfg.Socket.Path)
		_, ofAdmin := os.Stat(cfg.Admin.Socket)
		return ofProducers == nil && ofAdmin == nil
	})
	r.restoreSockets() // a file exists just before its socket listens
	r.send(intake.Socket)
	r.senders.Wait()
}

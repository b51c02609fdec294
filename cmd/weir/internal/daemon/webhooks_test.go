package daemon

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// webhookRig is a daemon whose HTTP sink delivers to a test endpoint.
type webhookRig struct {
	*Daemon
	requests chan *http.Request
}

// startWebhooks starts a daemon. settings are lines of [sink.http], in which ENDPOINT is the endpoint's URL.
func startWebhooks(t *testing.T, settings string) *webhookRig {
	t.Helper()
	rig := &webhookRig{requests: make(chan *http.Request, 16)}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		rig.requests <- r
	}))
	t.Cleanup(server.Close)
	text := "[sink]\ntype = 'http'\n[sink.http]\n" + strings.ReplaceAll(settings, "ENDPOINT", server.URL)
	cfg, err := config.Load(setting.Source{File: sinktest.File(t, text), Flags: map[string]string{
		"wab.dir": filepath.Join(t.TempDir(), "data"), "admin.listen": "", "drain.linger": "1ms",
	}})
	if err != nil {
		t.Fatal(err)
	}
	rig.Daemon, err = New(Options{
		Config: cfg, Log: slog.New(slog.DiscardHandler), Level: new(slog.LevelVar),
		Reread: func() (config.Config, error) { return cfg, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- rig.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return rig
}

// deliver pushes an event, and returns its request.
func (r *webhookRig) deliver(t *testing.T, order int) *http.Request {
	t.Helper()
	c := weir.New(weir.Options{Path: r.settings.config().Socket.Path})
	defer c.Close()
	if err := c.Push(t.Context(), weir.Durable, fmt.Appendf(nil, `{"order":%d}`, order)); err != nil {
		t.Fatal(err)
	}
	return <-r.requests
}

func TestAReloadRotatesTheSigningSecretsOrRefusesThem(t *testing.T) {
	old := signing.NewSecret()
	file := sinktest.File(t, old)
	rig := startWebhooks(t, fmt.Sprintf(
		"url = 'ENDPOINT/{.order}'\nsigning_secret_file = %q\n[drain]\norder_key = '{.order}'", file))
	for order, step := range []struct {
		secrets    string
		isRefused  bool
		signatures int
	}{
		{old, false, 1},
		{old + "\n" + signing.NewSecret(), false, 2},
		{old + "!", true, 2},
	} {
		sinktest.WriteFile(t, file, step.secrets)
		_, err := rig.Reload(t.Context())
		if (err != nil) != step.isRefused || strings.Contains(fmt.Sprint(err), old) {
			t.Errorf("step %d: Reload: %v", order, err)
		}
		got := rig.deliver(t, order)
		signatures := strings.Fields(got.Header.Get("webhook-signature"))
		if len(signatures) != step.signatures || got.URL.Path != fmt.Sprint("/", order) {
			t.Errorf("step %d: %s with %q", order, got.URL, signatures)
		}
	}
}

package daemon

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/setting"
)

func TestAReloadToAnInvalidMixtureChangesNothing(t *testing.T) {
	flags := map[string]string{
		"wab.dir": filepath.Join(t.TempDir(), "d"), "admin.listen": "", "sink.type": "http",
		"source.http.listen": "127.0.0.1:0", "source.http.format": "request",
		"sink.http.url": "http://127.0.0.1:1", "sink.http.format": "request", "sink.max_backlog_bytes": "128MiB",
	}
	load := func() (config.Config, error) { return config.Load(setting.Source{Flags: flags}) }
	cfg, err := load()
	if err != nil {
		t.Fatal(err)
	}
	d, err := New(Options{Config: cfg, Log: slog.New(slog.DiscardHandler), Reread: load})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- d.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	flags["source.http.format"] = "record"
	flags["sink.http.format"] = "raw"
	flags["sink.max_backlog_bytes"] = "512MiB"
	if _, err := d.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "cannot change source.http.format") {
		t.Errorf("Reload: %v", err)
	}
	if got := d.settings.config().Sink.MaxBacklogBytes; got != 128<<20 {
		t.Errorf("max_backlog_bytes is %d", got)
	}
}

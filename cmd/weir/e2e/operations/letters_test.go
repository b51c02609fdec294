package operations

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
)

// The status recommends these commands without --config.
func TestLettersOfNamedSinksAreListedWithoutTheConfiguration(t *testing.T) {
	end := httptest.NewServer(http.NotFoundHandler()) // no record can be encoded, so it gets none
	defer end.Close()
	dir, config := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
	text := "[drain]\norder_key = '{.customer}'\n"
	for _, name := range []string{"billing", "mail"} {
		text += fmt.Sprintf("[[sink]]\nname = %q\ntype = 'http'\n[sink.http]\nurl = '%s/%[1]s/{.absent}'\n", name, end.URL)
	}
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p := weirtest.Start(t, dir, "--config", config)
	weirtest.PushText(t, dir, `{"customer":"ada"}`)
	if out, err := weirtest.Run(t, dir, "drain", "wait"); err == nil {
		t.Fatalf("the record was delivered: %s", out)
	}
	want := func(texts ...string) {
		t.Helper()
		for _, command := range []string{"deadletter list --json", "deadletter export"} {
			out, err := weirtest.Run(t, dir, strings.Fields(command)...)
			for _, text := range texts {
				if err != nil || !strings.Contains(out, text) || strings.Contains(out, "removed") {
					t.Errorf("%s, want %s: %v\n%s", command, text, err, out)
				}
			}
		}
	}
	want(`"sink":"billing"`, `"sink":"mail"`, `"order_key":"ada"`)
	p.Kill()
	want(`"sink":"billing"`, `"sink":"mail"`)
	if out, _ := weirtest.Run(t, dir, "deadletter", "requeue", "--all"); !strings.Contains(out, "pass it with --config") {
		t.Errorf("a requeue without the daemon: %s", out)
	}
}

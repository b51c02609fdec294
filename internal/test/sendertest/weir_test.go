package sendertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// startWeir runs weir with an example configuration, replacing each key of set with its value.
func startWeir(t *testing.T, example string, set map[string]string) *launchtest.Weir {
	t.Helper()
	config, err := os.ReadFile(filepath.Join("../../../deploy/examples", example))
	if err != nil {
		t.Fatal(err)
	}
	base := t.TempDir()
	text := string(config)
	set["/run/weir"], set["/var/lib/weir"] = base, filepath.Join(base, "data")
	for old, replacement := range set {
		if !strings.Contains(text, old) {
			t.Fatalf("the example does not have %s", old)
		}
		text = strings.ReplaceAll(text, old, replacement)
	}
	w := launchtest.NewWeir(t, set["/var/lib/weir"], "WEIR_DRAIN_BACKOFF_MAX=1s", "WEIR_DRAIN_HOLD_INTERVAL=1s")
	w.Args = []string{"--config", sinktest.File(t, text)}
	w.Start()
	return w
}

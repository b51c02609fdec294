package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestALongValueDoesNotWidenTheOtherLinesOfConfigShow(t *testing.T) {
	t.Chdir(t.TempDir())
	const peers = 100
	var config strings.Builder
	config.WriteString("sink.type = 'discard'\n[source.weida]\nlisten = ['127.0.0.1:7443']\npeers = [\n")
	for i := range peers {
		fmt.Fprintf(&config, "'edge-%d sha256:%064x',\n", i, i+1)
	}
	config.WriteString("]\n")
	must(t, os.WriteFile("weir.toml", []byte(config.String()), 0o600))

	shown := output(t, "config", "show", "--config", "weir.toml")
	if got := strings.Count(shown, "edge-"); got != peers {
		t.Errorf("got %d peers, want %d", got, peers)
	}
	for line := range strings.Lines(shown) {
		if len(line) > 1000 && !strings.HasPrefix(line, "source.weida.peers ") {
			t.Fatalf("the line %q has %d bytes", strings.Fields(line), len(line))
		}
	}
}

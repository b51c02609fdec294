package cli

import (
	"os"
	"testing"
)

func TestAProducersCommandTakesAConfigurationAndADataDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	const shared = "admin.listen = ''\nwab.segment_bytes = '1MiB'\nsink.type = 'discard'\n"
	must(t, os.WriteFile("shared.toml", []byte(shared), 0o600))
	must(t, os.WriteFile("weir.toml", []byte(shared+"wab.dir = 'own'"), 0o600))
	startDaemon(t)
	wantOutput(t, 0, "", "health", "--config", "shared.toml", "--data-dir", "own")
	wantOutput(t, 0, "", "health", "--data-dir", "own", "--config", "shared.toml")
	wantOutput(t, 1, "other/weir.sock", "health", "--config", "weir.toml", "--data-dir", "other")
}

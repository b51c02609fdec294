package socketpath

import (
	"path/filepath"
	"testing"
)

func TestTheTextOfAConfigurationLocatesTheSocket(t *testing.T) {
	for _, name := range []string{"WEIR_SOCKET", "WEIR_SOCKET_PATH", "WEIR_DATA_DIR", "WEIR_WAB_DIR", "WEIR_CONFIG"} {
		t.Setenv(name, "")
	}
	for text, want := range map[string]string{
		`socket.path = "a.sock"`: "a.sock",
		`wab.dir = "data"`:       filepath.Join("data", "weir.sock"),
		`invalid`:                filepath.Join("weir-data", "weir.sock"),
	} {
		t.Setenv(TextVariable, text)
		if got := Find(); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

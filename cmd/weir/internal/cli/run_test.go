package cli

import (
	"os"
	"strings"
	"testing"
)

// The daemon may get part of its sink's settings from flags, which the other commands do not see.
func TestOnlyCommandsThatDeliverCheckTheSink(t *testing.T) {
	for _, variable := range []string{"WEIR_SINK=http", "WEIR_SINK_HTTP_CONCURRENCY=x", "WEIR_SINK_URL=host:9092"} {
		t.Run(variable, func(t *testing.T) {
			name, value, _ := strings.Cut(variable, "=")
			t.Setenv(name, value)
			data, _ := dataDirWithLetter(t, "bad")
			for line, want := range map[string]int{
				"deadletter list": 0, "deadletter requeue --all": 0, "segment list": 0, "quarantine list": 0,
				"status": 1, "drain pause": 1, // no daemon is running
				"run": 2, "sink try": 2, "config check": 2,
			} {
				var out strings.Builder
				if got := Main(append(strings.Fields(line), "--data-dir", data), nil, &out, &out); got != want {
					t.Errorf("weir %s: exit status %d, want %d: %s", line, got, want, &out)
				}
			}
		})
	}
}

func TestTheCheckNamesSecretsThatCannotBeRead(t *testing.T) {
	t.Chdir(t.TempDir())
	const pair = "cert_file = 'gone'\nkey_file = 'gone'\n"
	for _, tc := range []struct {
		config, want string
		status       int
	}{
		{"[source.http]\nlisten = '127.0.0.1:1'\nformat = 'lines'\ntoken_file = 'gone'", "source http: token_file: file does not exist", 0},
		{"[source.otlp]\nlisten = ['127.0.0.1:1']\n" + pair, "source otlp: cert_file: file does not exist", 0},
		{"[listener.tls]\nlisten = '127.0.0.1:1'\nca_file = 'gone'\n" + pair, "listener.tls: cert_file: file does not exist", 0},
		{"[sink]\ntype = 'http'\n[sink.http]\nurl = 'http://127.0.0.1:1/'\ntoken_file = 'gone'", "token_file: file does not exist", 1},
	} {
		must(t, os.WriteFile("weir.toml", []byte(tc.config), 0o600))
		var out strings.Builder
		status := Main([]string{"config", "check", "--config", "weir.toml"}, nil, &out, &out)
		saysValid := strings.Contains(out.String(), "is valid")
		if status != tc.status || !strings.Contains(out.String(), tc.want) || saysValid != (status == 0) {
			t.Errorf("%s\nexit status %d: %s", tc.config, status, &out)
		}
	}
}

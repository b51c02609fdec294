package weidatest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// BrokerDir creates a broker's directory and configuration file.
func BrokerDir(t *testing.T, more string) (dir, file string) {
	t.Helper()
	dir = t.TempDir()
	file = filepath.Join(dir, "broker.toml")
	text := fmt.Sprintf("[broker]\ndata_dir = %q\nsocket = %q\nlisten = [\"127.0.0.1:0\"]\n[trust]\nanybody = "+
		"true\n[admin]\nlisten = \"\"\nsocket = "+
		"%q\n%s", filepath.Join(dir, "data"), filepath.Join(dir, "s"), filepath.Join(dir, "a"), more)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir, file
}

// Broker starts a broker and returns the addresses of its queues: first those over QUIC, then those
// over its socket.
func Broker(t *testing.T, file string, queues int) (*Process, []string) {
	t.Helper()
	p := Start(t, nil, nil, "broker", "run", "--config", file)
	out := p.AwaitText(p.Out, func(s string) bool { return strings.Count(s, "\n") == 2*queues })
	return p, strings.Fields(out)
}

// MustStop sends SIGTERM and expects exit status 0.
func (p *Process) MustStop() {
	p.t.Helper()
	if r := p.Stop(); r.Code != 0 {
		p.t.Errorf("exit status %d, want 0: %s", r.Code, r.Err)
	}
}

package broker

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

// The messages exceed both the payloads of one response and what the broker reads for it.
func TestPeekAndTailShowEveryLargeMessage(t *testing.T) {
	dir, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/q\"\n")
	p, urls := weidatest.Broker(t, file, 1)
	var bodies []string
	for i, size := range []int{1, 16 << 20, 16 << 20, 16 << 20, 9 << 20, 9 << 20, 9 << 20, 1} {
		body := strings.Repeat(string(rune('a'+i)), size)
		weidatest.Run(t, strings.NewReader(body), "request", urls[1], "--framing", "raw").Want(t, 0, "", "")
		bodies = append(bodies, body)
	}
	args := func(command string) []string {
		return append(strings.Fields(command), "/q", "--admin", filepath.Join(dir, "a"))
	}
	for command, messages := range map[string][]string{
		"queue peek --raw -n 3":      bodies[:3],
		"queue peek --raw --after 4": bodies[4:],
		"queue tail --raw -n 3":      bodies[5:],
	} {
		r := weidatest.Run(t, nil, args(command)...)
		if want := strings.Join(messages, ""); r.Code != 0 || r.Out != want {
			t.Errorf("%s: got status %d and %d bytes, want %d bytes", command, r.Code, len(r.Out), len(want))
		}
	}
	lines := strings.Split(strings.TrimSpace(weidatest.Run(t, nil, args("queue tail")...).Out), "\n")
	if len(lines) != len(bodies) {
		t.Fatalf("tail shows %d of %d messages", len(lines), len(bodies))
	}
	for i, line := range lines {
		if !strings.Contains(line, `"`+bodies[i][:1]) {
			t.Errorf("a line lacks the start of its payload: %s", line)
		}
	}
	p.MustStop()
}

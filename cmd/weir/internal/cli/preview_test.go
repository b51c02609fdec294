package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestConfigCheckCountsTheCopiesForAnAddedOrderedSink(t *testing.T) {
	const keyed = "order_key = '{.order}'"
	sink := func(name, drain string) string {
		return fmt.Sprintf("[[sink]]\nname = %q\ntype = 'http'\n[sink.http]\nurl = 'http://127.0.0.1:1/%[1]s'\n"+
			"[sink.drain]\n%s\n", name, drain)
	}
	for name, c := range map[string]struct {
		drain      string
		getsCopies bool
	}{
		"order key":      {keyed, true},
		"never overtake": {"never_overtake = true", true},
		"no order":       {"", false},
	} {
		t.Run(name, func(t *testing.T) {
			const inLog = 3 // the other records of this directory are spilled
			spilled := len(enterGolden(t, "123c9db8-spilled", 1).Deliveries) - inLog
			text := "[admin]\nlisten = ''\n[wab]\ndir = 'data'\n" + sink("default", keyed) + sink("added", c.drain)
			must(t, os.WriteFile("weir.toml", []byte(text), 0o600))

			want := fmt.Sprintf("  - sink added will also get %d records that are in the log\n", inLog)
			if c.getsCopies {
				want += fmt.Sprintf("  - sink added will also get %d records that sink default has spilled\n", spilled)
			}
			out := output(t, "config", "check")
			if !strings.Contains(out, "this configuration means:\n"+want+"\n") {
				t.Errorf("got\n%s\nwant the preview\n%s", out, want)
			}
		})
	}
}

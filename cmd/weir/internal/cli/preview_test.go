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
		drain        string
		getsCopies   bool
		mayBeRenamed bool
	}{
		"order key":                  {drain: keyed, getsCopies: true},
		"never overtake":             {drain: "never_overtake = true", getsCopies: true},
		"no order":                   {},
		"renamed with the same key":  {drain: keyed, mayBeRenamed: true, getsCopies: true},
		"renamed with another order": {drain: "never_overtake = true", mayBeRenamed: true},
	} {
		t.Run(name, func(t *testing.T) {
			const inLog = 3 // the other records of this directory are spilled
			spilled := len(enterGolden(t, "123c9db8-spilled", 1).Deliveries) - inLog
			text := "[admin]\nlisten = ''\n[wab]\ndir = 'data'\n" + sink("default", keyed) + sink("added", c.drain)
			must(t, os.WriteFile("weir.toml", []byte(text), 0o600))
			if c.mayBeRenamed {
				nameCursors(t, "default", "former")
			}

			want := "  - sink default continues where it stopped\n  - sink added is new, and starts where the slowest sink is"
			if c.mayBeRenamed {
				want += ". If it is a renamed sink, it can get records again, because the last run did not store the " +
					"sinks' targets, as versions before 1.8.0 do not. To avoid that, first start this version once with " +
					"the old names\n  - sink former is removed"
			}
			want += fmt.Sprintf("\n  - sink added will also get %d records that are in the log\n", inLog)
			if c.mayBeRenamed {
				want += fmt.Sprintf("  - sink former will not get %d records that wait for it. They go to the sinks "+
					"that take their source, unless those have them\n", inLog)
			}
			if c.getsCopies {
				want += fmt.Sprintf("  - sink added will also get %d records that sink default has spilled\n", spilled)
				want += fmt.Sprintf("  - to keep the order, sink added first gets a copy of %d records (18.3 MiB) that "+
					"sink default has spilled or parked\n", spilled)
			}
			out := output(t, "config", "check")
			if !strings.Contains(out, "this configuration means:\n"+want+"\n") {
				t.Errorf("got\n%s\nwant the preview\n%s", out, want)
			}
		})
	}
}

// nameCursors makes the directory look as if sinks with those names had stopped where its single sink did.
func nameCursors(t *testing.T, names ...string) {
	t.Helper()
	cursor, err := os.ReadFile("data/shard_00/cursor")
	must(t, err)
	for _, name := range names {
		must(t, os.WriteFile("data/shard_00/cursor."+name, cursor, 0o600))
	}
}

package config

import (
	"strings"
	"testing"
)

func TestCheckWarnsOfSurprisesUntilTheyAreSettled(t *testing.T) {
	const (
		http    = "type = 'http'\nhttp.url = 'http://127.0.0.1:1/logs'\n"
		otlp    = "type = 'otlp'\notlp.url = 'http://127.0.0.1:1'\n"
		elastic = http + "http.preset = 'elasticsearch'\n"
		one     = "drain.max_in_flight = 1\n"
		tails   = "source.file.paths = ['/var/log/app.log']\n"
		order   = "drain.max_in_flight = 1 does not keep records in order"
	)
	for _, c := range []struct{ top, sink, want string }{
		{one, http + "http.concurrency = 8", order},
		{one, http + "http.concurrency = 64", order},
		{"", one + http + "http.concurrency = 8", "sink." + order},
		{one, http + "http.concurrency = 2\nhttp.format = 'request'", order},
		{one, otlp + "otlp.concurrency = 4", order},
		{one, http, ""},
		{one, otlp, ""},
		{one, http + "http.concurrency = 1", ""},
		{"", http + "http.concurrency = 8", ""},
		{one, "drain.max_in_flight = 2\n" + http + "http.concurrency = 8", ""},
		{one + "drain.never_overtake = true\n", http + "http.concurrency = 8", ""},

		{tails, elastic, ""},
	} {
		for _, table := range []string{"[sink]\n", "[[sink]]\n"} {
			text := c.top + table + c.sink
			cfg := mustLoadText(t, text)
			var out strings.Builder
			if err := cfg.PrintSample(&out); err != nil {
				t.Fatal(err)
			}
			first, _, _ := strings.Cut(out.String(), "\n")
			if warns := strings.HasPrefix(first, "warning: "); warns != (c.want != "") || !strings.Contains(first, c.want) {
				t.Errorf("%s\nprints %q, want %q", text, first, c.want)
			}
			if len(cfg.Warnings) > 0 {
				t.Errorf("%s\nfails a strict check: %q", text, cfg.Warnings)
			}
		}
	}
}

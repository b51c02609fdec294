package config

import (
	"strings"
	"testing"
)

func TestFreshFirstIsRefusedWhereItWouldBreakAnOrder(t *testing.T) {
	const fresh, sink = "drain.fresh_first = true\n", "[sink]\n" + rawSink
	for _, tc := range []struct{ text, want string }{
		{fresh + sink, ""},
		{fresh + sink + "drain.order_key = '{.a}'\ndrain.fresh_first = false", ""},
		{fresh + "drain.order_key = '{.a}'\n" + sink, "would break the order of order_key"},
		{fresh + "drain.never_overtake = true\n" + sink, "would break the order of never_overtake"},
		{fresh + sink + "drain.order_key = '{.a}'", "would break the order of sink.drain.order_key"},
		{"drain.never_overtake = true\n" + sink + fresh, "would break the order of drain.never_overtake"},
		{fresh + sink + "http.preset = 'loki'", "Loki refuses"},
	} {
		_, err := loadText(t, tc.text)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%q: got %v, want %q", tc.text, err, tc.want)
		}
	}
}

func TestTheCostsOfFreshFirstAreHints(t *testing.T) {
	const fresh, otlp = "drain.fresh_first = true\n", "source.otlp.listen = ['127.0.0.1:4318']\n"
	const otlpSink = "[sink]\ntype = 'otlp'\notlp.url = 'http://127.0.0.1:1'\n"
	for text, want := range map[string]string{
		fresh + "[sink]\n" + rawSink:                                                           "",
		fresh + "drain.max_age = '1h'\n[sink]\n" + rawSink:                                     "drain.max_age can drop records",
		"drain.max_age = '1h'\n[sink]\n" + rawSink:                                             "",
		fresh + "[sink]\n" + rawSink + "max_backlog_bytes = '1GiB'\nwhen_full = 'skip_oldest'": "skip_oldest can discard",
		fresh + "[sink]\n" + rawSink + "max_backlog_bytes = '1GiB'":                            "",
		fresh + otlp + otlpSink:                                                                "give them their own sink",
		fresh + otlp + otlpSink + "paths = ['/v1/logs', '/v1/traces']":                         "",
	} {
		cfg := mustLoadText(t, text)
		got := strings.Join(cfg.Hints(cfg.AllSinks()[0]), "\n")
		if strings.Contains(got, "fresh_first") != (want != "") || !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
		if len(cfg.Warnings) > 0 {
			t.Errorf("%q fails a strict check with %q", text, cfg.Warnings)
		}
	}
}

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

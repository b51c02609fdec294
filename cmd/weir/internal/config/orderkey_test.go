package config

import (
	"strings"
	"testing"
)

func TestAnOrderKeyIsCheckedAgainstItsSink(t *testing.T) {
	const (
		keyed = "drain.order_key = '{.order}'\n"
		kafka = "type = 'kafka'\nkafka.brokers = '127.0.0.1:2'\nkafka.topic = 't'\n"
		s3    = "type = 's3'\ns3.bucket = 'bucket'\ns3.region = 'r'\ndrain.linger = '5m'\n"
	)
	for text, want := range map[string]string{
		keyed + "[sink]\n" + rawSink: "",
		keyed + "drain.never_overtake = true\ndrain.max_in_flight = 8\n[sink]\n" + rawSink: "",
		keyed + "[sink]\n" + kafka + "kafka.key = '{.order}'":                              "",
		"[[sink]]\n" + rawSink + keyed + "[[sink]]\n" + s3:                                 "",
		keyed + "[[sink]]\n" + rawSink + "[[sink]]\n" + s3 + "drain.order_key = ''":        "",

		keyed + "[[sink]]\n" + rawSink + "[[sink]]\n" + s3:    "move it to the [sink.drain] section",
		keyed + "[sink]\n" + kafka:                            `set sink.kafka.key = "{.order}"`,
		keyed + "[sink]\n" + rawSink + "http.preset = 'loki'": "cannot keep this order",
		"drain.order_key = 'order'":                           `write "{.order}"`,
		"drain.order_key = '{order}'":                         "write {.order}",
		"drain.order_key = '{id}'":                            "write {.id}",
		"[sink]\n" + rawSink + "drain.order_key = '{.order'":  `sink.drain.order_key: "{.order" has a brace`,
	} {
		_, err := loadText(t, text)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestAnOrderKeyThatIsSpreadOverHubsGetsAHint(t *testing.T) {
	const sink = "drain.order_key = '{.a}'\nsink.type = 'weida'\n[sink.weida]\n"
	hub := "weida://sha256:" + strings.Repeat("a", 64) + "@127.0.0.1:1/"
	one := "url = '" + hub + "a'\n"
	two := "url = '" + hub + "a," + hub + "b'\n"
	const spread = "spread_ordered = true"
	for settings, want := range map[string]bool{two + spread: true, two: false, one + spread: false} {
		cfg := mustLoadText(t, sink+settings)
		var out strings.Builder
		if err := cfg.PrintWarnings(&out, &cfg.Sink); err != nil {
			t.Fatal(err)
		}
		if hints := out.String(); strings.Contains(hints, "keeps no order") != want || len(cfg.Warnings) > 0 {
			t.Errorf("%s\nhas the hints %q, and the warnings %q", settings, hints, cfg.Warnings)
		}
	}
}

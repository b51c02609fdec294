package config

import (
	"strings"
	"testing"
	"time"
)

func TestAnUnsetSinkTimeoutFollowsThatOfTheSink(t *testing.T) {
	const sink, long = "[sink]\n" + rawSink, "http.timeout = '5m'\n"
	const nats = "[sink]\ntype = 'nats'\nnats.url = 'nats://127.0.0.1:1'\nnats.subject = 'a'\n"
	for text, want := range map[string]struct {
		ofDrain time.Duration
		decides string
		hint    bool
	}{
		"":                                   {time.Minute, "drain.sink_timeout", false},
		sink:                                 {time.Minute, "sink.http.timeout", false},
		sink + long:                          {330 * time.Second, "sink.http.timeout", false},
		"[[sink]]\n" + rawSink + long:        {330 * time.Second, "sink.http.timeout", false},
		nats + "nats.ack_timeout = '2m'":     {150 * time.Second, "sink.nats.ack_timeout", false},
		"drain.sink_timeout = '5s'\n" + sink: {5 * time.Second, "drain.sink_timeout", false},
		"drain.sink_timeout = '1m'\n" + sink + long: {time.Minute, "drain.sink_timeout", true},
		sink + long + "drain.sink_timeout = '2m'":   {2 * time.Minute, "sink.drain.sink_timeout", true},
	} {
		cfg := mustLoadText(t, text)
		s := cfg.AllSinks()[0]
		_, decides := cfg.RequestTimeout(s)
		ofDrain := cfg.DrainOf(s).SinkTimeout
		hint := strings.Contains(strings.Join(cfg.Hints(s), "\n"), "sink_timeout")
		if ofDrain != want.ofDrain || decides != want.decides || hint != want.hint {
			t.Errorf("%q: got %v, %s and %v, want %+v", text, ofDrain, decides, hint, want)
		}
	}
}

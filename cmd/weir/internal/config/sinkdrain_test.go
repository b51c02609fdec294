package config

import (
	"testing"
	"time"
)

const rawSink = "type = 'http'\nhttp.url = 'http://127.0.0.1:2'\n"

func TestOnlySinksThatSendBatchesLingerByDefault(t *testing.T) {
	const usual = 200 * time.Millisecond
	for text, want := range map[string]time.Duration{
		"":                     usual,
		"[sink]\n" + rawSink:   0,
		"[[sink]]\n" + rawSink: 0,
		"[sink]\n" + rawSink + "http.format = 'request'":  0,
		"[sink]\n" + rawSink + "http.format = 'ndjson'":   usual,
		"[sink]\n" + rawSink + "http.preset = 'loki'":     usual,
		"drain.linger = '200ms'\n[sink]\n" + rawSink:      usual,
		"drain.linger = '1s'\n[[sink]]\n" + rawSink:       time.Second,
		"[[sink]]\n" + rawSink + "drain.linger = '200ms'": usual,
	} {
		c := mustLoadText(t, text)
		if got := c.DrainOf(c.AllSinks()[0]).Linger; got != want {
			t.Errorf("%q: linger %v, want %v", text, got, want)
		}
	}
}

func TestAReloadAppliesALingerThatEqualsTheDefault(t *testing.T) {
	for _, needsRestart := range []string{"", "wab.dir = 'elsewhere'\n"} {
		running := mustLoadText(t, "[sink]\n"+rawSink)
		u, err := running.UpdateTo(mustLoadText(t, needsRestart+"drain.linger = '200ms'\n[sink]\n"+rawSink))
		if err != nil {
			t.Fatal(err)
		}
		if got := u.Config.DrainOf(&u.Config.Sink).Linger; got == 0 || len(u.Changed) != 1 {
			t.Errorf("%q: linger %v, and %q changed", needsRestart, got, u.Changed)
		}
	}
}

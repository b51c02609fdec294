package config

import (
	"strings"
	"testing"
)

func TestATemplateThatJoinsJSONRecordsIsRefused(t *testing.T) {
	const (
		sink     = "[sink]\ntype = 'http'\n[sink.http]\nurl = 'http://127.0.0.1:1/'\n"
		template = "format = 'template'\n"
		envelope = `record = '{"data":{{.Payload}}}'` + "\n"
	)
	for settings, joins := range map[string]bool{
		template + envelope:                                                   true,
		template + "record = '{{.Payload}}'":                                  true,
		template + envelope + "separator = ' '":                               true,
		template + envelope + "prefix = '['\nsuffix = ']'":                    true,
		template + envelope + "content_type = 'application/cloudevents+json'": true,
		template + "record = '''\n{\n  \"data\": {{.Payload}}\n}\n'''":        true,

		envelope:                                            false,
		template + envelope + `separator = "\n"`:            false,
		template + envelope + "separator = ','":             false,
		template + envelope + "content_type = 'text/plain'": false,
		template + envelope + "[drain]\nbatch_records = 1":  false,
		template + `record = "{{.Payload}}\n"`:              false,
		template + `record = '{{.Payload}}{{"\n"}}'`:        false,
		template + `record = "{\"a\":{}}\n{{.Payload}}\n"`:  false,
	} {
		_, err := loadText(t, sink+settings)
		if (err != nil) != joins || joins && !strings.Contains(err.Error(), "no separator") {
			t.Errorf("%s\n%v", settings, err)
		}
	}
}

func TestTryOnArrivalGetsAHintWhereItHasNoEffect(t *testing.T) {
	const sink = "drain.try_on_arrival = true\n[sink]\ntype = 'http'\nhttp.url = 'http://127.0.0.1:1/'\n"
	const key = "drain.order_key = '{.a}'\n"
	for settings, want := range map[string]bool{"": true, key: false, key + "http.format = 'ndjson'": true} {
		cfg := mustLoadText(t, sink+settings)
		if hints := strings.Join(cfg.Hints(&cfg.Sink), "\n"); strings.Contains(hints, "try_on_arrival") != want {
			t.Errorf("%q: %q", settings, hints)
		}
	}
}

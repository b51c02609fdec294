package config

import (
	"strings"
	"testing"
)

func TestRulesAndOwnIDsThatWouldLoseRecordsAreRefused(t *testing.T) {
	const (
		api     = "[[sink]]\nname = 'api'\nhttp.url = 'http://127.0.0.1:1/'\n"
		only    = api + "only = ['{.type}=order.*']\n"
		ownID   = api + "id_from = '{.event_id}'\n"
		rest    = "[[sink]]\nname = 'rest'\ntype = 'discard'\n"
		otlp    = "source.otlp.listen = ['127.0.0.1:0']\n"
		paths   = "source.http.listen = '127.0.0.1:0'\nsource.http.format = 'lines'\n"
		handoff = "handoff.url = 's3://bucket/prefix?region=eu-west-1'\n"
	)
	for text, want := range map[string]string{
		only + rest:                            "",
		api + "except = ['{.type}=x']":         "",
		handoff + only + rest:                  "",
		handoff + rest:                         "cannot be used with [handoff]",
		only:                                   `type = "discard"`,
		only + rest + "only = ['{.a}=*']":      "every sink of source socket",
		api + "only = ['type=order']\n" + rest: "is not a rule",

		paths + only + rest + "source = ['socket']": "every sink of source http",
		paths + only + rest + "paths = ['/a']":      "every sink of source http",

		otlp + only + rest:                                   "reads a field of an item",
		otlp + api + "except = ['{service}=x']":              "reads a field of an item",
		otlp + api + "except = ['{header.X-Scope-OrgID}=x']": "",
		otlp + only + "source = ['socket']\n" + rest:         "",

		ownID:                                   "",
		ownID + "http.format = 'json'":          "",
		ownID + "http.preset = 'elasticsearch'": "",
		ownID + "http.format = 'ndjson'":        "sends no id for each record",
		ownID + "http.preset = 'loki'":          "does not deduplicate",
		rest + "id_from = '{.event_id}'":        "does not deduplicate",
		api + "id_from = 'event_id'":            "names no field of the event",
		api + "id_from = '{host}'":              "names no field of the event",
		api + "id_from = '{id}'":                "write a dot",
		api + "id_from = '{.id|none}'":          "has a fallback",

		api + `http.record = '{"t": {{json (field "header.type")}}}'`: "",
		api + `http.record = '{"t": "{header.type}"}'`:                "would be sent as it stands",
		api + `http.record = '{{field .ID}}'`:                         "field takes one name in quotes",
		api + `http.record = '{{field "type"}}'`:                      "{type} is unknown",
	} {
		_, err := loadText(t, text)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want %q", text, err, want)
		}
	}
}

func TestRulesArePartOfTheSelection(t *testing.T) {
	selectionOf := func(settings string) string {
		cfg := mustLoadText(t, "[sink]\ntype = 'discard'\n"+settings)
		return cfg.Sink.Traits(1).Selection
	}
	if a := selectionOf("except = ['{.a}=1']"); a == selectionOf("") || a == selectionOf("except = ['{.a}=2']") {
		t.Error("sinks with different rules have one selection")
	}
}

func TestASinkReadsTheHeadersOfItsRulesItsOwnIDAndItsTemplate(t *testing.T) {
	cfg := mustLoadText(t, `[sink]
except = ["{header.a}=1"]
id_from = "{header.b}"
http.url = "http://127.0.0.1:1/"
http.record = '{{if field "header.c|"}}{{with .ID}}{{json (field "header.d")}}{{end}}{{end}}'`)
	got := strings.Join(cfg.fieldsOf(&cfg.Sink).Headers(), "")
	for _, header := range []string{"A", "B", "C", "D"} {
		if !strings.Contains(got, header) {
			t.Errorf("the headers %q lack %s", got, header)
		}
	}
}

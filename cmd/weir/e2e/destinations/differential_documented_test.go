//go:build servers

package destinations

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/markdown"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// configuration is one that a user may have copied from a release.
type configuration struct {
	name, text string
	tables     map[string]any
}

// hereDocument matches a configuration that a shell command writes.
var hereDocument = regexp.MustCompile(`(?s)\.toml <<'?[A-Z]+'?\n(.*?)\n[A-Z]+\n`)

// documentedConfigurations returns those in the manual and the examples of a commit.
func documentedConfigurations(t *testing.T, commit string) (all []configuration) {
	for _, file := range weirtest.ManualOf(t, commit) {
		var texts []string
		if path.Ext(file.Path) == ".toml" {
			texts = append(texts, file.Text)
		}
		for _, block := range markdown.Blocks(file.Text) {
			if block.Language == "toml" {
				texts = append(texts, block.Text)
			}
			for _, m := range hereDocument.FindAllStringSubmatch(block.Text, -1) {
				texts = append(texts, m[1])
			}
		}
		for _, text := range texts {
			c := configuration{name: path.Base(file.Path), text: text}
			if _, err := toml.Decode(text, &c.tables); err == nil { // otherwise a shell fills it in
				all = append(all, c)
			}
		}
	}
	if len(all) < 20 {
		t.Fatalf("found only %d configurations in %s", len(all), commit)
	}
	return all
}

// sections returns copies of the tables like [sink.http], whether they belong to [sink] or to [[sink]].
func (c configuration) sections(part, kind string) (found []map[string]any) {
	parents, _ := c.tables[part].([]map[string]any)
	if single, ok := c.tables[part].(map[string]any); ok {
		parents = append(parents, single)
	}
	for _, parent := range parents {
		if section, ok := parent[kind].(map[string]any); ok {
			found = append(found, maps.Clone(section))
		}
	}
	return found
}

// settingsText writes a section with dotted keys, so that it can stand under any heading.
func settingsText(t *testing.T, prefix string, section map[string]any) (text string) {
	for _, key := range slices.Sorted(maps.Keys(section)) {
		if inner, ok := section[key].(map[string]any); ok {
			text += settingsText(t, prefix+key+".", inner)
			continue
		}
		line, err := toml.Marshal(map[string]any{key: section[key]})
		if err != nil {
			t.Fatal(err)
		}
		text += prefix + string(line)
	}
	return text
}

type documentedPair struct {
	sink    pairSink
	sources []pairSource
}

// documentedPairs gives each documented HTTP or OTLP sink the sources of the table, and sends the documented file
// sources to a file. The sinks that need a server of their own are in the table.
func documentedPairs(t *testing.T, all []configuration) (pairs []documentedPair) {
	known := map[string]bool{}
	sources := slices.Clone(pairSources)
	for _, c := range all {
		for _, kind := range []string{"http", "otlp"} {
			for _, section := range c.sections("sink", kind) {
				delete(section, "protocol") // the recorder does not speak gRPC
				others := maps.Clone(section)
				delete(others, "url")
				if key := fmt.Sprint(kind, others); !known[key] {
					known[key] = true
					pairs = append(pairs, documentedPair{documentedSink(c.name, kind, section), sourcesFor(section)})
				}
			}
		}
		for _, section := range c.sections("source", "file") {
			section["paths"] = []string{"DIR/**/*.log"}
			if settings := settingsText(t, "", section); !known[settings] {
				known[settings] = true
				sources = append(sources, pairSource{name: fmt.Sprint("files", len(sources)), kind: "file", settings: settings})
			}
		}
	}
	return append(pairs, documentedPair{pairSink{title: "sources", kind: "file", start: pairFile}, sources})
}

// sourcesFor returns the sources for a sink. One that signs needs consent to sign for sources without a secret.
func sourcesFor(sink map[string]any) []pairSource {
	sources := slices.Clone(pairSources)
	for i, s := range sources {
		if sink["signing_secret_file"] != nil && (s.kind == "http" || s.kind == "otlp") {
			sources[i].settings += "\nallow_unauthenticated = true"
		}
	}
	return sources
}

func documentedSink(title, kind string, section map[string]any) pairSink {
	preset, _ := section["preset"].(string)
	sink := pairSink{title: title, kind: kind}
	for _, row := range pairSinks {
		if row.kind == kind && strings.EqualFold(strings.TrimPrefix(row.title, "preset "), preset) {
			sink.format, sink.paths = row.format, row.paths
		}
	}
	answers := standIn(cmp.Or(preset, kind))
	statuses, _ := section["status"].(map[string]any)
	if statuses["4xx"] == "retry" { // no rejection would become final, so the run would not end
		answers = standIn("accepting")
	}
	sink.start = func(t *testing.T) (string, pairQuery) {
		server := httptest.NewServer(answers)
		t.Cleanup(server.Close)
		if section["token_file"] != nil {
			section["token_file"] = sinktest.File(t, "secret")
		}
		if section["signing_secret_file"] != nil {
			section["signing_secret_file"] = sinktest.File(t, signingSecret)
		}
		if !sinkURL.MatchString(fmt.Sprint(section["url"])) {
			t.Fatalf("cannot redirect %v to the test's server", section["url"])
		}
		return sinkURL.ReplaceAllString(settingsText(t, "", section), server.URL), nil
	}
	return sink
}

// unwanted marks the records that a user's own endpoint rejects.
const unwanted = "unwanted"

// standIn answers as a kind of server does on success. An unknown kind accepts everything.
func standIn(kind string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := readAndKeepBody(r) // the recorder reports an error
		switch kind {
		case "elasticsearch", "victorialogs":
			items := slices.Repeat([]string{`{"create":{"status":201}}`}, len(splitRecords(body)))
			fmt.Fprintf(w, `{"errors":false,"items":[%s]}`, strings.Join(items, ","))
		case "splunk":
			fmt.Fprint(w, `{"text":"Success","code":0}`)
		case "loki", "influxdb":
			w.WriteHeader(http.StatusNoContent)
		case "http":
			if strings.Contains(body, unwanted) {
				w.WriteHeader(http.StatusUnprocessableEntity)
			}
		}
	}
}

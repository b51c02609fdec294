//go:build faults && linux

package combined

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	segmentBytes = 64 << 10
	backlogLimit = 320 << 10 // of the sinks that have one
	walLimit     = 2 << 20   // if wab.max_bytes is drawn
)

// settings has TOML values by their dotted keys.
type settings map[string]string

func (s settings) under(prefix string) settings {
	part := settings{}
	for key, value := range s {
		if rest, ok := strings.CutPrefix(key, prefix); ok {
			part[rest] = value
		}
	}
	return part
}

func (s settings) number(key string, unset int) int {
	if n, err := strconv.Atoi(s[key]); err == nil {
		return n
	}
	return unset
}

func (s settings) toml() string {
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintf(&text, "%s = %s\n", key, s[key])
	}
	return text.String()
}

func tomlList(words []string) string { return `["` + strings.Join(words, `", "`) + `"]` }

// sources returns the types of the enabled sources.
func (s settings) sources() []string {
	all := []string{"socket"}
	for _, source := range [][2]string{{"site.http", "http"}, {"site.file", "file"}, {"site.hub", "weida"}} {
		if s[source[0]] != "" {
			all = append(all, source[1])
		}
	}
	return all
}

// daemonSettings returns all but the sinks. Waits are short, and timeouts are too long for a busy machine to reach.
func daemonSettings(drawn settings, dir, data string) settings {
	path := func(name string) string { return strconv.Quote(filepath.Join(dir, name)) }
	s := settings{
		"shutdown_timeout":    `"4m"`,
		"socket.path":         path("weir.sock"),
		"admin.socket":        path("admin.sock"),
		"admin.listen":        `""`,
		"wab.dir":             strconv.Quote(data),
		"wab.segment_bytes":   fmt.Sprintf(`"%dB"`, segmentBytes),
		"wab.min_free_bytes":  `"1MiB"`,
		"drain.linger":        `"2ms"`,
		"drain.backoff_min":   `"10ms"`,
		"drain.backoff_max":   `"100ms"`,
		"drain.hold_interval": `"200ms"`,
		"drain.sink_timeout":  `"4m"`,
	}
	for key, value := range drawn {
		if !strings.HasPrefix(key, "site.") && !strings.HasPrefix(key, "sink") {
			s[key] = value
		}
	}
	if drawn["site.encrypted"] != "" {
		s["wab.key_file"] = path("keys")
	}
	if drawn["site.handoff"] != "" {
		s["handoff.url"] = strconv.Quote(drawn[bucketKey])
		s["handoff.interval"] = `"100ms"`
		s["deliver_before_exit"] = cmp.Or(drawn["deliver_before_exit"], `"0s"`)
	}
	if drawn["site.http"] != "" {
		s["source.http.listen"] = path("http.sock")
		s["source.http.format"] = `"lines"`
	}
	if drawn["site.file"] != "" {
		s["source.file.paths"] = "[" + path("tailed/*.log") + "]"
	}
	if drawn["site.hub"] != "" {
		s["source.weida.listen"] = `["127.0.0.1:0"]`
		s["source.weida.anybody"] = "true"
		s["source.weida.identity_dir"] = path("identity")
	}
	if drawn["site.hub"] == "forgetful" {
		s["source.weida.forget_stopped"] = "true"
	}
	return s
}

// sinkSettings returns the table of a destination's sink. The default format is a template, which has the ids.
func sinkSettings(d *destination, endpointURL string, run int) settings {
	s := settings{
		"name":         strconv.Quote(d.name),
		"type":         `"http"`,
		"http.url":     fmt.Sprintf(`"%s/%d"`, endpointURL, d.slot),
		"http.headers": fmt.Sprintf(`{%s = "%d"}`, runHeader, run),
		"http.timeout": `"4m"`,
	}
	maps.Copy(s, d.settings)
	d.selection().addTo(s)
	if s["http.format"] == "" {
		s["http.format"] = `"template"`
		s["http.record"] = `"{{.ID}} {{.Payload}}"`
		s["http.separator"] = `"\n"`
	}
	if d.sources != nil {
		s["source"] = tomlList(d.sources)
	}
	return s
}

// singleSink is the name of a [sink], as opposed to a [[sink]].
const singleSink = "default"

func (h *history) configText(run int) string {
	daemon := daemonSettings(h.settings, h.dir, h.disk.dataDir())
	for _, d := range h.model.sinks() {
		d.selectionOfRun[run] = d.selection()
	}
	return configText(daemon, h.model.sinks(), h.endpoint.URL, run, nil)
}

func configText(daemon settings, sinks []*destination, endpointURL string, run int, omitted keySet) string {
	text := daemon.without(omitted, "").toml()
	hasRules := slices.ContainsFunc(sinks, func(d *destination) bool { return d.settings["rules"] != "" })
	for _, d := range sinks {
		table := sinkSettings(d, endpointURL, run).without(omitted, "sink.")
		if len(sinks) == 1 && d.name == singleSink && d.sources == nil && !hasRules {
			delete(table, "name")
			return text + "\n[sink]\n" + table.toml()
		}
		text += "\n[[sink]]\n" + table.toml()
	}
	if hasRules {
		text += restSink
	}
	return text
}

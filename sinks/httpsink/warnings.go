package httpsink

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/format/field"
)

// Warnings returns the ways in which the endpoint may report success for a record that it does not
// keep, as far as the options show.
func (o Options) Warnings() []string {
	s, _ := resolve(o) // Check reports the errors
	all := s.serverWarnings()
	for _, name := range slices.Sorted(maps.Keys(s.Labels)) {
		if _, err := field.Parse(s.Labels[name]); err != nil {
			all = append(all, fmt.Sprintf("the label %s is sent as it is written, because %v", name, err))
		}
	}
	return all
}

func (s *settings) serverWarnings() []string {
	use := func(preset, why string) []string {
		return []string{why + `: set preset = "` + preset + `" (docs/receivers)`}
	}
	switch {
	case s.warning != "":
		return []string{s.warning}
	case s.url == nil || s.Preset != PresetNone || s.Format == FormatRequest:
	case s.pathEndsIn(lokiPath) && !strings.Contains(s.Record, ".Time"):
		return use(PresetLoki, "Loki keeps one of several equal lines with the same timestamp")
	case s.pathEndsIn(datadogPath):
		return use(PresetDatadog, "Datadog cuts large entries and drops old ones, and reports success")
	case strings.Contains(s.url.Path, splunkPath):
		return use(PresetSplunk, "Splunk answers before it indexes")
	case s.pathEndsIn("/write") && (s.url.Query().Has("db") || s.url.Query().Has("bucket")):
		return use(PresetInfluxDB, "in InfluxDB, points without a timestamp overwrite each other")
	case s.pathEndsIn("/_bulk") && s.Partial != PartialBulk:
		return use(PresetElasticsearch, "a bulk request succeeds even if some of its documents fail")
	case s.pathEndsIn("/insert/jsonline"):
		return use(PresetVictoriaLogs, "this endpoint drops lines that it cannot parse, and reports success")
	case strings.Contains(strings.ToUpper(s.url.Query().Get("query")), "INSERT INTO") &&
		!s.url.Query().Has("insert_deduplication_token"):
		return use(PresetClickHouse, "a replicated ClickHouse table skips a batch that equals an earlier one")
	}
	return nil
}

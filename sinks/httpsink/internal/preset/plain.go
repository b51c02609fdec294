package preset

import (
	"cmp"
	"context"
	"strings"

	"github.com/weir-agent/weir/internal/setting/knownserver"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/httpsink/internal/outcome"
)

// plain leaves delivery to the sink.
type plain struct{ isDatabase bool }

// newPlain returns the preset none.
func newPlain(s *Settings) Preset {
	s.ReadsPositions = true
	s.Warning = s.suggestion()
	if s.pathEndsIn(datadogPath) && s.Format != formatRequest {
		s.MaxRecordBytes = cmp.Or(s.MaxRecordBytes, datadogRecordBytes)
	}
	return plain{isDatabase: s.Partial == partialBulk}
}

func (p plain) Deliver(ctx context.Context, s Sender, b sinks.Batch) []sinks.Outcome {
	out := s.Send(ctx, b, Protocol{})
	if p.isDatabase {
		outcome.HideValues(b.Records, out)
	}
	return out
}

// suggestion names the preset for a URL that looks like that of its server, or returns "".
func (s *Settings) suggestion() string {
	use := func(preset, why string) string {
		return why + `: set preset = "` + preset + `" (docs/sinks/presets.md)`
	}
	switch server := knownserver.Preset(s.URL); {
	case s.Format == formatRequest:
	case server == "loki" && !strings.Contains(s.Record, ".Time"):
		return use(server, "Loki keeps one of several equal lines with the same timestamp")
	case server == "datadog":
		return use(server, "Datadog cuts large entries and drops old ones, and reports success")
	case server == "splunk":
		return use(server, "Splunk answers before it indexes")
	case server == "influxdb":
		return use(server, "in InfluxDB, points without a timestamp overwrite each other")
	case s.pathEndsIn("/_bulk"):
		if s.Partial != partialBulk {
			return use(server, "a bulk request succeeds even if some of its documents fail")
		}
	case server == "victorialogs":
		return use(server, "this endpoint drops lines that it cannot parse, and reports success")
	case server == "clickhouse" && !s.URL.Query().Has("insert_deduplication_token"):
		return use(server, "a replicated ClickHouse table skips a batch that equals an earlier one")
	case server == "otlp" && s.Record == "" && strings.Contains(s.ContentType, "json"):
		return "if this is an OTLP receiver, it keeps only OTLP requests, and reports success for other JSON: use a " +
			`sink with type = "otlp" (docs/sources/otlp.md)`
	}
	return ""
}

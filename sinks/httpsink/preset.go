package httpsink

import (
	"cmp"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/wab/record"
)

// The values of Options.Preset.
const (
	PresetNone          = "none"
	PresetClickHouse    = "clickhouse"
	PresetDatadog       = "datadog"
	PresetElasticsearch = "elasticsearch"
	PresetInfluxDB      = "influxdb"
	PresetLoki          = "loki"
	PresetOTLP          = "otlp"
	PresetSplunk        = "splunk"
	PresetVictoriaLogs  = "victorialogs"
)

// preset is what a kind of server needs beyond the settings. docs/receivers has a section for each.
type preset struct {
	// encode appends a record, or says why the server would not keep it unchanged. It replaces the template.
	encode func(dst []byte, r *record.Record) ([]byte, error)
	// vet says why the server would not keep a payload that is valid JSON, or returns nil.
	vet func(payload []byte) error
	// A token goes into tokenHeader, after tokenPrefix.
	tokenHeader, tokenPrefix string
	// A request has at most maxRecords records and maxBytes uncompressed bytes; 0 means no limit.
	maxRecords, maxBytes int
	// keepsPart is set if the server stores some records of a request that it refuses.
	keepsPart bool
	// warning says what the server's success does not prove.
	warning string
}

func (o *Options) declarePreset(s *setting.Section) {
	s.Choice("preset", &o.Preset, "Kind of server, which sets the format, the limits, the header for token_file and "+
		"how responses are read: none, clickhouse, datadog, elasticsearch, influxdb, loki, otlp, splunk or "+
		"victorialogs.",
		PresetNone, PresetClickHouse, PresetDatadog, PresetElasticsearch, PresetInfluxDB, PresetLoki, PresetOTLP,
		PresetSplunk, PresetVictoriaLogs)
	s.Map("labels", &o.Labels, "For the presets loki, datadog and splunk: a table of labels, attributes or event "+
		"metadata for every record.")
	s.Bool("indexer_ack", &o.IndexerAck, "For the preset splunk: hold delivery unless the token has indexer "+
		"acknowledgment.")
	s.Time("indexer_ack_timeout", &o.IndexerAckTimeout, 5*time.Minute,
		"For the preset splunk: a batch that is not indexed after this time is resent.")
	s.Bytes("max_record_bytes", &o.MaxRecordBytes, 0, "A larger record becomes a dead letter, for endpoints that "+
		"would cut it. 0: the preset's limit, or none.")
}

// applyPreset makes the settings that the preset stands for.
func (s *settings) applyPreset(f *setting.Faults) {
	s.tokenHeader, s.tokenPrefix = "Authorization", "Bearer "
	labeled := s.Preset == PresetLoki || s.Preset == PresetDatadog || s.Preset == PresetSplunk
	f.If(len(s.Labels) > 0 && !labeled, "labels", "needs the preset loki, datadog or splunk")
	f.If(s.IndexerAck && s.Preset != PresetSplunk, "indexer_ack", "needs the preset splunk")
	if s.url == nil {
		return
	}
	if s.Preset == PresetNone {
		if s.pathEndsIn(datadogPath) && s.Format != FormatRequest {
			s.MaxRecordBytes = cmp.Or(s.MaxRecordBytes, datadogRecordBytes)
		}
		return
	}
	if s.Format != FormatRaw || s.Record+s.Prefix+s.Separator+s.Suffix != "" || s.Partial != PartialNone {
		f.Add("preset", "sets format, record, prefix, separator, suffix and partial: remove them")
	}
	s.Record, s.Prefix, s.Separator, s.Suffix = "", "", "", ""
	switch s.Preset {
	case PresetClickHouse:
		s.useClickHouse(f)
	case PresetDatadog:
		s.useDatadog(f)
	case PresetElasticsearch:
		s.useBulk()
		s.tokenPrefix = "ApiKey "
	case PresetInfluxDB:
		s.useInfluxDB(f)
	case PresetLoki:
		s.useLoki(f)
	case PresetOTLP:
		s.useOTLP()
	case PresetSplunk:
		s.useSplunk(f)
	case PresetVictoriaLogs:
		s.defaultPath("/insert/elasticsearch/_bulk")
		s.useBulk()
		s.MaxRecordBytes = cmp.Or(s.MaxRecordBytes, 256<<10) // -insert.maxLineSizeBytes
		s.keepsPart = true
		s.warning = "VictoriaLogs answers before it writes, and drops records older than its retention period"
	}
}

// useBulk sets up Elasticsearch's bulk API.
func (s *settings) useBulk() {
	s.Format, s.Payload, s.Partial, s.vet = FormatNDJSON, PayloadJSON, PartialBulk, wantObject
	if s.BulkAction == BulkActionNone {
		s.BulkAction = BulkActionCreate
	}
	if !s.pathEndsIn("/_bulk") {
		s.appendPath("/_bulk")
	}
}

func (s *settings) pathEndsIn(suffix string) bool {
	return s.url != nil && strings.HasSuffix(strings.TrimSuffix(s.url.Path, "/"), suffix)
}

// defaultPath completes a URL that has no path.
func (s *settings) defaultPath(path string) {
	if strings.Trim(s.url.Path, "/") == "" {
		s.appendPath(path)
	}
}

func (s *settings) appendPath(suffix string) {
	base, query, hasQuery := strings.Cut(s.URL, "?") // target parses URL again
	if s.URL = strings.TrimSuffix(base, "/") + suffix; hasQuery {
		s.URL += "?" + query
	}
	s.url.RawPath = strings.TrimSuffix(s.url.EscapedPath(), "/") + suffix
	s.url.Path = strings.TrimSuffix(s.url.Path, "/") + suffix
}

// labelsOver returns defaults, overridden by the configured labels, as a JSON object.
func (s *settings) labelsOver(f *setting.Faults, defaults map[string]string) string {
	maps.Copy(defaults, s.Labels)
	maps.DeleteFunc(defaults, func(_, value string) bool { return value == "" })
	f.If(len(defaults) == 0, "labels", "are all empty")
	text, _ := templateJSON(defaults) // a map of strings cannot fail
	return text
}

// The million nanoseconds of a millisecond are divided into lanes, one for each shard.
const (
	lanes     = 16
	laneSlots = 1_000_000 / lanes
)

// distinctTime returns a time in the millisecond of r.Appended that differs from that of other
// records, and is the same on every attempt. The records of a commit group share Appended, and some
// servers take entries with equal times for duplicates.
func distinctTime(r *record.Record) time.Time {
	dir, _, _ := strings.Cut(r.Segment, "/")
	shard, _ := strconv.ParseUint(strings.TrimPrefix(dir, "shard_"), 10, 8) // 0 for any other name
	// Shards beyond the lanes start further into theirs.
	slot := (r.Index + shard/lanes*(laneSlots/4)) % laneSlots
	return r.Appended.UTC().Truncate(time.Millisecond).Add(time.Duration(shard%lanes*laneSlots + slot))
}

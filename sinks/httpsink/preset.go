package httpsink

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks"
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

// The values of Options.AddedFields.
const (
	addedAuto = "auto"
	addedAll  = "all"
	addedFlat = "flat"
	addedNone = "none"
)

// encoder appends a record, or says why the server would not keep it unchanged.
type encoder func(dst []byte, r *field.Record) ([]byte, error)

// preset is what a kind of server needs beyond the settings. docs/receivers has a section for each.
type preset struct {
	// encode replaces the template. A preset that needs lookups sets attempt.encode instead.
	encode encoder
	// vet says why the server would not keep a payload that is valid JSON, or returns nil.
	vet func(payload []byte) error
	// A token goes into tokenHeader, after tokenPrefix.
	tokenHeader, tokenPrefix string
	// A request has at most maxRecords records and maxBytes uncompressed bytes; 0 means no limit.
	maxRecords, maxBytes int
	// keepsPart is set if the server stores some records of a request that it refuses.
	keepsPart bool
	// refusal, unless it is nil, reads an answer other than success.
	refusal func(o sinks.Outcome, respBody []byte) reading
	labels  labels
	// presetHeader has further headers for every request.
	presetHeader http.Header
	// streams limits the label sets or indexes that records choose.
	streams *field.Limit
	// warning says what the server's success does not prove.
	warning string
	// ordered is set if each shard must send one request at a time.
	ordered bool
	// namesEveryFile is all that added_fields = "all" has beyond "auto".
	namesEveryFile bool
	// index is Options.Index, parsed.
	index field.Template
	// VictoriaLogs takes the time and the message from the first of these fields that an entry has.
	timeNames, messageNames []string
}

func (o *Options) declarePreset(s *setting.Section) {
	s.Choice("preset", &o.Preset, "Type of server, which determines the format, the limits, the header for "+
		"token_file and how responses are read: none, clickhouse, datadog, elasticsearch, influxdb, loki, otlp, "+
		"splunk or victorialogs.",
		PresetNone, PresetClickHouse, PresetDatadog, PresetElasticsearch, PresetInfluxDB, PresetLoki, PresetOTLP,
		PresetSplunk, PresetVictoriaLogs)
	s.Map("labels", &o.Labels, "For the presets loki, datadog and splunk: a table of labels, attributes or event "+
		"metadata for every record. Values may use fields, like {.level}.")
	field.DeclareTime(s, &o.TimeField, &o.TimeZone)
	s.Text("id_field", &o.IDField, "", "For the presets clickhouse, elasticsearch, loki and victorialogs: the name under "+
		"which the record's id is stored, like weir_id. Empty: none.")
	s.Choice("added_fields", &o.AddedFields, "For the presets elasticsearch and victorialogs: how a line's time and "+
		"origin are added. auto avoids mapping conflicts. all is like auto, and names the file and host of every tailed "+
		"line. flat always uses top-level fields like pod. none adds nothing.", addedAuto, addedFlat, addedNone, addedAll)
	s.Text("index", &o.Index, "", "For the preset elasticsearch: the index or data stream, like "+
		"logs-{namespace}-{date}. Empty: the one in the URL.")
	s.Int("max_streams", &o.MaxStreams, 0, "Cardinality limit: the maximum Loki streams or indexes that field values "+
		"can select within an hour. 0: 5000 streams, or 500 indexes.").Between(0, 1_000_000)
	s.Bool("accept_loss", &o.AcceptLoss, "For the preset victorialogs: send records unchanged even if they seem to "+
		"exceed the server's limits on fields, retention and future times.")
	s.Bool("indexer_ack", &o.IndexerAck, "For the preset splunk: hold delivery unless the token has indexer "+
		"acknowledgment.")
	s.Time("indexer_ack_timeout", &o.IndexerAckTimeout, 5*time.Minute,
		"For the preset splunk: a batch that is not indexed after this time is resent.")
	s.Bytes("max_record_bytes", &o.MaxRecordBytes, 0, "Maximum record size, for endpoints that truncate large "+
		"records. A larger record becomes a dead letter. 0: the preset's limit, or none.")
}

// applyPreset makes the settings that the preset stands for.
func (s *settings) applyPreset(f *setting.Faults) {
	s.tokenHeader, s.tokenPrefix = "Authorization", "Bearer "
	s.presetHeader = http.Header{}
	s.checkPresetSettings(f)
	if s.AddedFields == addedAll {
		s.AddedFields = addedAuto
		s.namesEveryFile = true
	}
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
		s.useElasticsearch(f)
	case PresetInfluxDB:
		s.useInfluxDB(f)
	case PresetLoki:
		s.useLoki(f)
	case PresetOTLP:
		s.useOTLP()
	case PresetSplunk:
		s.useSplunk(f)
	case PresetVictoriaLogs:
		s.useVictoriaLogs()
	}
}

// checkPresetSettings refuses the settings that would have no effect with this preset.
func (s *settings) checkPresetSettings(f *setting.Faults) {
	needs := func(key string, isSet bool, presets string) {
		f.If(isSet && !strings.Contains(presets, s.Preset), key, "needs the preset %s", presets)
	}
	needs("labels", len(s.Labels) > 0, "loki, datadog or splunk")
	needs("indexer_ack", s.IndexerAck, "splunk")
	needs("id_field", s.IDField != "", "clickhouse, elasticsearch, loki or victorialogs")
	needs("added_fields", s.AddedFields != addedAuto, "elasticsearch or victorialogs")
	needs("index", s.Index != "", "elasticsearch")
	needs("max_streams", s.MaxStreams != 0, "elasticsearch or loki")
	needs("accept_loss", s.AcceptLoss, "victorialogs")
	needs("time_field", s.TimeField != "" && s.Format != FormatTemplate,
		"datadog, elasticsearch, loki, splunk or victorialogs, or a template")
	field.CheckTime(f, s.TimeField)
	field.CheckZone(f, s.TimeZone)
	f.If(s.TimeZone != "" && s.TimeField == "", "time_zone", "needs time_field")
	f.If(strings.ContainsAny(s.IDField, "{}"), "id_field", "is a name to write, like weir_id, and has no braces")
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

// The million nanoseconds of a millisecond are divided into lanes, one for each shard.
const (
	lanes     = 16
	laneSlots = 1_000_000 / lanes
)

// distinctTime returns a time in the millisecond of at that differs from that of other
// records, and is the same on every attempt. The records of a commit group share Appended, and some
// servers take entries with equal times for duplicates.
func distinctTime(r *record.Record, at time.Time) time.Time {
	dir, _, _ := strings.Cut(r.Segment, "/")
	shard, _ := strconv.ParseUint(strings.TrimPrefix(dir, "shard_"), 10, 8) // 0 for any other name
	// Shards beyond the lanes start further into theirs.
	slot := (opening.Ordinal(r) + shard/lanes*(laneSlots/4)) % laneSlots
	return at.UTC().Truncate(time.Millisecond).Add(time.Duration(shard%lanes*laneSlots + slot))
}

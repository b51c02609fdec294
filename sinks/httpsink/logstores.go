package httpsink

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/wab/record"
)

const (
	lokiPath = "/loki/api/v1/push"
	// lokiLineBytes is the default max_line_size, beyond which Loki may be set to cut a line.
	lokiLineBytes = 256 << 10
	// lokiRequestBytes stays below the 4 MiB of a message between Loki's components.
	lokiRequestBytes = 3 << 20

	datadogPath = "/api/v2/logs"
	// Datadog cuts a larger entry and reports success.
	datadogRecordBytes  = 1_000_000
	datadogRequestBytes = 5_000_000
	datadogRecords      = 1000
	// datadogMaxAge is an hour less than the age at which Datadog drops an entry.
	datadogMaxAge = 17 * time.Hour
)

var lokiLabel = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_]*$`)

// useLoki sends each host's records as a stream of their own, because Loki refuses lines that are far
// behind the newest of their stream.
func (s *settings) useLoki(f *setting.Faults) {
	for name := range s.Labels {
		f.If(!lokiLabel.MatchString(name), "labels", "%q is not a label name: use letters, digits and _", name)
	}
	s.defaultPath(lokiPath)
	labels := s.labelsOver(f, map[string]string{"job": "weir", "host": s.hostname})
	s.Format = FormatTemplate
	s.Prefix, s.Separator, s.Suffix = `{"streams":[{"stream":`+labels+`,"values":[`, ",", "]}]}"
	s.MaxRecordBytes, s.maxBytes, s.keepsPart = cmp.Or(s.MaxRecordBytes, lokiLineBytes), lokiRequestBytes, true
	s.encode = func(dst []byte, r *record.Record) ([]byte, error) {
		line, err := templateJSON(string(r.Payload))
		return fmt.Appendf(dst, `["%d",%s]`, distinctTime(r).UnixNano(), line), err
	}
}

func (s *settings) useDatadog(f *setting.Faults) {
	for _, name := range []string{"message", "timestamp", "weir_id", "weir_appended"} {
		_, set := s.Labels[name]
		f.If(set, "labels", "%s is set by the sink itself", name)
	}
	s.defaultPath(datadogPath)
	labels := strings.TrimSuffix(s.labelsOver(f, map[string]string{"ddsource": "weir", "hostname": s.hostname}), "}")
	s.Format, s.Prefix, s.Separator, s.Suffix = FormatTemplate, "[", ",", "]"
	s.tokenHeader, s.tokenPrefix = "Dd-Api-Key", ""
	s.maxRecords, s.maxBytes = datadogRecords, datadogRequestBytes
	s.warning = "Datadog answers before it indexes, and does not report the entries that it drops afterwards"
	s.encode = func(dst []byte, r *record.Record) ([]byte, error) {
		message, err := templateJSON(string(r.Payload))
		start := len(dst)
		dst = fmt.Appendf(dst, `%s,"weir_id":"%s","weir_appended":"%s"`, labels, r.ID, appendedAt(r))
		if time.Since(r.Appended) < datadogMaxAge { // an older entry gets its arrival time
			dst = fmt.Appendf(dst, `,"timestamp":%d`, r.Appended.UnixMilli())
		}
		dst = fmt.Appendf(dst, `,"message":%s}`, message)
		if size := len(dst) - start; size > datadogRecordBytes {
			err = fmt.Errorf("the entry has %d bytes, and Datadog would cut it to %d", size, datadogRecordBytes)
		}
		return dst, err
	}
}

package httpsink

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/weir-agent/weir/internal/field"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/jsonscan"
	"github.com/weir-agent/weir/wab/record"
)

const (
	lokiPath = "/loki/api/v1/push"
	// lokiLineBytes is the default max_line_size, beyond which Loki may be set to cut a line.
	lokiLineBytes = 256 << 10
	// lokiRequestBytes stays below the 4 MiB of a message between Loki's components.
	lokiRequestBytes = 3 << 20
	// lokiStreams is the default max_global_streams_per_user.
	lokiStreams = 5000

	datadogPath = "/api/v2/logs"
	// Datadog cuts a larger entry and reports success.
	datadogRecordBytes  = 1_000_000
	datadogRequestBytes = 5_000_000
	datadogRecords      = 1000
	// datadogMaxAge is an hour less than the age at which Datadog drops an entry.
	datadogMaxAge = 17 * time.Hour
)

var lokiLabel = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_]*$`)

// useLoki sends each host's and container's records as a stream of their own, because Loki refuses lines that are far
// behind the newest of their stream.
func (s *settings) useLoki(f *setting.Faults) {
	for name := range s.Labels {
		f.If(!lokiLabel.MatchString(name), "labels", "%q is not a label name: use letters, digits and _", name)
	}
	s.defaultPath(lokiPath)
	s.labels = s.labelsOver(f, map[string]string{"job": "weir", "host": "{host}"},
		map[string]string{"namespace": "namespace", "pod": "pod", "container": "container", "service_name": "service"})
	s.streams = s.fields.NewLimit(cmp.Or(s.MaxStreams, lokiStreams))
	s.Format = FormatTemplate
	s.MaxRecordBytes, s.maxBytes, s.keepsPart = cmp.Or(s.MaxRecordBytes, lokiLineBytes), lokiRequestBytes, true
}

// appendStreams is appendTemplate for Loki, which takes the lines grouped by their labels.
func (s *settings) appendStreams(dst []byte, b sinks.Batch, out []sinks.Outcome) (_ []byte, sent int) {
	streams := s.streamsOf(b, out)
	comma := []byte(",")
	dst = append(dst, `{"streams":[`...)
	for _, name := range slices.Sorted(maps.Keys(streams)) {
		dst = append(dst, `{"stream":`+name+`},"values":[`...)
		for _, line := range *streams[name] {
			dst = strconv.AppendInt(append(dst, `["`...), line.at, 10)
			dst = jsonscan.AppendString(append(dst, `",`...), line.Payload)
			if s.IDField != "" {
				dst = append(appendMember(append(dst, ",{"...), s.IDField, line.ID.String()), '}')
			}
			dst = append(dst, "],"...)
			sent++
		}
		dst = append(bytes.TrimSuffix(dst, comma), "]},"...)
	}
	return append(bytes.TrimSuffix(dst, comma), "]}"...), sent
}

type lokiLine struct {
	*record.Record
	at int64 // in Unix nanoseconds
}

// streamsOf groups the records that have no outcome in out by their labels. It rejects those that are no text.
func (s *settings) streamsOf(b sinks.Batch, out []sinks.Outcome) map[string]*[]lokiLine {
	streams := map[string]*[]lokiLine{}
	overflowing, now := s.labels.overflowing(), time.Now()
	var name []byte
	for i := range b.Records {
		if !utf8.Valid(b.Records[i].Payload) {
			out[i] = rejected(errNotUTF8.Error())
		}
		if out[i].Verdict != sinks.Invalid {
			continue
		}
		r := s.fields.Open(&b.Records[i], b.Shard)
		name = s.labels.begin(name[:0], r)
		lines := streams[string(name)]
		if lines == nil && !s.streams.Admit(string(name), now) {
			name = overflowing.begin(name[:0], r)
			lines = streams[string(name)]
		}
		if lines == nil {
			lines = new([]lokiLine)
			streams[string(name)] = lines
		}
		*lines = append(*lines, lokiLine{r.Record, distinctTime(r.Record, r.Time()).UnixNano()})
	}
	return streams
}

func (s *settings) useDatadog(f *setting.Faults) {
	for _, name := range []string{"message", "timestamp", "weir_id", "weir_appended"} {
		_, set := s.Labels[name]
		f.If(set, "labels", "%s is set by the sink itself", name)
	}
	s.defaultPath(datadogPath)
	s.labels = s.labelsOver(f, map[string]string{"ddsource": "weir", "hostname": "{host}"}, map[string]string{
		"kube_namespace": "namespace", "pod_name": "pod", "container_name": "container", "service": "service",
	})
	s.Format, s.Prefix, s.Separator, s.Suffix = FormatTemplate, "[", ",", "]"
	s.tokenHeader, s.tokenPrefix = "Dd-Api-Key", ""
	s.maxRecords, s.maxBytes = datadogRecords, datadogRequestBytes
	s.warning = "Datadog answers before it indexes, and does not report the entries that it drops afterwards"
	s.encode = func(dst []byte, r *field.Record) ([]byte, error) {
		start := len(dst)
		dst = fmt.Appendf(s.labels.begin(dst, r), `,"weir_id":"%s","weir_appended":"%s"`, r.ID, appendedAt(r.Record))
		at := r.Time()
		if time.Since(at) < datadogMaxAge && time.Until(at) < time.Hour { // any other entry gets its arrival time
			dst = fmt.Appendf(dst, `,"timestamp":%d`, at.UnixMilli())
		}
		dst, err := appendText(append(dst, `,"message":`...), r.Payload)
		dst = append(dst, '}')
		if size := len(dst) - start; size > datadogRecordBytes {
			err = fmt.Errorf("the entry has %d bytes, and Datadog would cut it to %d", size, datadogRecordBytes)
		}
		return dst, err
	}
}

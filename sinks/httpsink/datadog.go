package httpsink

import (
	"fmt"
	"time"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/setting"
)

const (
	datadogPath = "/api/v2/logs"
	// Datadog cuts a larger entry and reports success.
	datadogRecordBytes  = 1_000_000
	datadogRequestBytes = 5_000_000
	datadogRecords      = 1000
	// datadogMaxAge is an hour less than the age at which Datadog drops an entry.
	datadogMaxAge = 17 * time.Hour
)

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

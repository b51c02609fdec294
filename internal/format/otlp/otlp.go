// Package otlp holds what the OTLP source and sink both know about the OpenTelemetry protocol.
package otlp

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strings"

	"github.com/tidwall/gjson"
	logs "go.opentelemetry.io/proto/slim/otlp/collector/logs/v1"
	metrics "go.opentelemetry.io/proto/slim/otlp/collector/metrics/v1"
	trace "go.opentelemetry.io/proto/slim/otlp/collector/trace/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// The content types of OTLP over HTTP.
const (
	TypeProtobuf = "application/x-protobuf"
	TypeJSON     = "application/json"
)

// MaxDepth limits the nesting of messages in a request.
const MaxDepth = 200

// Signal is logs, metrics or traces.
type Signal struct {
	Path   string // over HTTP
	Method string // over gRPC

	request, response proto.Message // nil pointers that give the types
}

// Signals returns all signals.
func Signals() []Signal {
	const service = "/opentelemetry.proto.collector."
	return []Signal{
		{
			"/v1/logs", service + "logs.v1.LogsService/Export",
			(*logs.ExportLogsServiceRequest)(nil), (*logs.ExportLogsServiceResponse)(nil),
		},
		{
			"/v1/metrics", service + "metrics.v1.MetricsService/Export",
			(*metrics.ExportMetricsServiceRequest)(nil), (*metrics.ExportMetricsServiceResponse)(nil),
		},
		{
			"/v1/traces", service + "trace.v1.TraceService/Export",
			(*trace.ExportTraceServiceRequest)(nil), (*trace.ExportTraceServiceResponse)(nil),
		},
	}
}

// SignalOf returns the signal of a gRPC method, or of an HTTP path with any prefix.
func SignalOf(path string) (Signal, bool) {
	for _, s := range Signals() {
		if path == s.Method || strings.HasSuffix(strings.TrimSuffix(path, "/"), s.Path) {
			return s, true
		}
	}
	return Signal{}, false
}

// JSONCost estimates the memory that FromJSON needs, in bytes.
func JSONCost(text []byte) int {
	messages := bytes.Count(text, []byte("{")) + bytes.Count(text, []byte("null"))
	numbers := bytes.Count(text, []byte(",")) // an upper bound on the elements of packed lists
	return len(text) + max(160*messages, 24*numbers)
}

// FromJSON converts an export request from OTLP's JSON to protobuf. It leaves out unknown fields, as
// the protocol demands.
func (s Signal) FromJSON(text []byte) ([]byte, error) {
	m := s.request.ProtoReflect().New()
	options := protojson.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: MaxDepth}
	text = bytes.TrimPrefix(text, []byte("\ufeff"))
	err := options.Unmarshal(text, m.Interface())
	if err != nil && len(text) <= maxRepairBytes && json.Valid(text) {
		err = options.Unmarshal(repair(nil, gjson.ParseBytes(text), maxRepairDepth), m.Interface())
	}
	if err != nil {
		return nil, err
	}
	if err := decodeIDs(m); err != nil {
		return nil, err
	}
	return proto.Marshal(m.Interface())
}

// decodeIDs corrects the trace and span ids. OTLP writes them in hex, which protojson has read as
// base64; since their lengths are multiples of four, encoding them again restores the text.
func decodeIDs(m protoreflect.Message) (err error) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch name := string(f.Name()); {
		case f.Message() != nil && f.IsList():
			for i := 0; i < v.List().Len() && err == nil; i++ {
				err = decodeIDs(v.List().Get(i).Message())
			}
		case f.Message() != nil:
			err = decodeIDs(v.Message())
		case name == "trace_id" || strings.HasSuffix(name, "span_id"):
			id, wrong := hex.DecodeString(base64.StdEncoding.EncodeToString(v.Bytes()))
			if wrong != nil || len(id) != 16 && name == "trace_id" || len(id) != 8 && name != "trace_id" {
				err = errors.New("a " + f.JSONName() + " is not in hex, or has the wrong length")
			}
			m.Set(f, protoreflect.ValueOfBytes(id))
		}
		return err == nil
	})
	return err
}

// Rejected returns how many items an export response says were discarded, and why. A body that is no
// export response has none.
func (s Signal) Rejected(body []byte, inJSON bool) (items int64, why string) {
	m, unmarshal := s.response.ProtoReflect().New(), proto.Unmarshal
	if inJSON {
		unmarshal = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal
	}
	if unmarshal(body, m.Interface()) != nil {
		return 0, ""
	}
	partial := m.Get(m.Descriptor().Fields().ByName("partial_success")).Message()
	fields := partial.Descriptor().Fields()
	return partial.Get(fields.ByNumber(1)).Int(), partial.Get(fields.ByName("error_message")).String()
}

// IsResponse reports whether body is an export response that says something.
func (s Signal) IsResponse(body []byte, inJSON bool) bool {
	items, why := s.Rejected(body, inJSON)
	return items > 0 || why != ""
}

// IsEmptyJSON reports whether text, of which FromJSON has made nothing, was meant as an empty request. Unknown
// fields are ignored, so any other object would pass for one, and be dropped.
func (s Signal) IsEmptyJSON(text []byte) bool {
	own := s.request.ProtoReflect().Descriptor().Fields().ByNumber(1)
	holdsData := false
	for key, value := range gjson.ParseBytes(bytes.TrimPrefix(text, []byte("\ufeff"))).ForEach {
		if key.Str == own.JSONName() || key.Str == string(own.Name()) {
			return true
		}
		isEmptyList := value.IsArray() && !value.Get("0").Exists()
		holdsData = holdsData || value.Type != gjson.Null && !isEmptyList
	}
	return !holdsData
}

package httpsource

import (
	"encoding/binary"
	"net/http"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/otlp"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/storedhttp"
	"github.com/weir-agent/weir/sources"
)

const otlpSection = "source.otlp"

// OTLPOptions configures a source for the OpenTelemetry protocol. Only Listen is required.
type OTLPOptions struct {
	// Listen has the addresses, each of which takes both gRPC and HTTP.
	Listen []string
	// Server has the other settings. Its Listen and Format are not used.
	Server Options
}

// Declare declares the settings of the section [source.otlp].
func (o *OTLPOptions) Declare(s *setting.Section) {
	s.Texts("listen", &o.Listen, nil, "Addresses like [\"127.0.0.1:4317\", \"127.0.0.1:4318\"], or absolute paths "+
		"of Unix sockets. Each takes both gRPC and HTTP. Empty: disabled.")
	o.Server.declareServer(s)
}

// Check is like Options.Check.
func (o *OTLPOptions) Check() error {
	set := *o
	return set.complete().Err()
}

func (o *OTLPOptions) complete() *setting.Faults {
	f := setting.Complete(otlpSection, o)
	f.If(len(o.Listen) == 0, "listen", "is required")
	o.Server.checkServer(f, o.Listen...)
	return f
}

// NewOTLP is like New for a source that takes only logs, metrics and traces in OTLP. It stores each
// request as the request over HTTP that means the same.
func NewOTLP(o OTLPOptions, to sources.Log) (*Source, error) {
	if err := o.complete().Err(); err != nil {
		return nil, err
	}
	o.Server.Format = FormatRequest
	return open(&Source{set: o.Server, section: otlpSection, log: to}, o.Listen...)
}

// export reads, checks and stores an OTLP request, then writes the success response.
//
// A gRPC call with one message is an HTTP/2 request whose body has a five-byte prefix. grpc-go's server
// is not used: it decompresses a whole message before the call can charge it to the budget, so small
// concurrent calls could each take MaxBodyBytes.
func (s *Source) export(w http.ResponseWriter, r *http.Request) error {
	signal, ok := otlp.SignalOf(r.URL.Path)
	switch {
	case r.Method != http.MethodPost:
		return errQuery
	case !ok:
		return refuse(http.StatusNotFound, "source.otlp takes only /v1/logs, /v1/metrics and /v1/traces")
	case !isGRPC(r) && !isJSON(r) && !strings.HasPrefix(r.Header.Get("Content-Type"), typeProtobuf):
		return refuse(http.StatusUnsupportedMediaType, "the Content-Type must be %s or %s", typeProtobuf, typeJSON)
	}
	log, err := s.logFor(signal.Path)
	if err != nil {
		name := path.Base(signal.Path)
		return refuse(http.StatusNotFound, "no sink takes %s: add %s to sink.paths, or set OTEL_%s_EXPORTER=none for "+
			"the sender", name, signal.Path, strings.ToUpper(name))
	}
	memory := charge{budget: &s.memory}
	defer memory.release()
	body, err := s.read(w, r, &memory)
	if err != nil {
		return err
	}
	arrived, plain := time.Now(), r.Clone(r.Context())
	plain.URL.Path, plain.URL.RawPath = signal.Path, ""
	if isGRPC(r) {
		if body, err = unframe(body, plain.Header); err != nil {
			return err
		}
	}
	empty, err := s.checkExport(signal, plain, body, &memory)
	if err != nil {
		return err
	}
	var records [][]byte
	if !empty {
		if records, err = s.requestRecord(plain, body, &memory); err != nil {
			return err
		}
	}
	if err := s.storeOnce(log, plain, body, records); err != nil {
		return err
	}
	s.countStored(len(records), arrived)
	exportReply(r)(w)
	return nil
}

// grpcPrefixBytes is the length of what precedes a gRPC message: whether it is compressed, and its size.
const grpcPrefixBytes = 5

// unframe returns the message of a gRPC call, and changes h to describe it as the body of an HTTP request.
func unframe(body []byte, h http.Header) ([]byte, error) {
	if len(body) < grpcPrefixBytes || body[0] > 1 ||
		int64(binary.BigEndian.Uint32(body[1:])) != int64(len(body)-grpcPrefixBytes) {
		return nil, refuse(http.StatusBadRequest, "the call does not have exactly one message")
	}
	if body[0] == 1 && storedhttp.IsPlain(h.Get("Grpc-Encoding")) {
		return nil, refuse(http.StatusBadRequest, "the message is compressed, but grpc-encoding does not say how")
	}
	h.Set("Content-Type", typeProtobuf)
	if h.Del("Content-Encoding"); body[0] == 1 {
		h.Set("Content-Encoding", h.Get("Grpc-Encoding"))
	}
	for name := range h {
		if strings.HasPrefix(name, "Grpc-") {
			delete(h, name)
		}
	}
	return body[grpcPrefixBytes:], nil
}

// emptyJSON matches an object that holds no data.
var emptyJSON = regexp.MustCompile(`^\s*\{\s*("\w+"\s*:\s*(\[\s*\]|null)\s*)?\}\s*$`)

// checkExport refuses a body that is no export request for the signal, and reports whether it is empty.
func (s *Source) checkExport(signal otlp.Signal, r *http.Request, body []byte, memory *charge) (empty bool, err error) {
	message, err := s.decompressed(body, r.Header.Get("Content-Encoding"), memory)
	if err != nil {
		return false, err
	}
	if text := message; isJSON(r) {
		if err := s.reserve(memory, otlp.JSONCost(text)); err != nil {
			return false, err
		}
		// Unknown fields are ignored, so any object would pass as an empty request, and be dropped.
		if message, err = signal.FromJSON(text); err == nil && len(message) == 0 && !emptyJSON.Match(text) {
			return false, refuse(http.StatusBadRequest, "the body has no field that belongs to %s", signal.Path)
		}
	} else {
		err = signal.Check(message)
	}
	if err != nil {
		return false, refuse(http.StatusBadRequest, "the body is no OTLP request for %s: %.150v", signal.Path, err)
	}
	return len(message) == 0, nil
}

// exportReply returns the response to an OTLP request that was stored whole: an empty message.
func exportReply(r *http.Request) reply {
	switch {
	case isGRPC(r):
		return func(w http.ResponseWriter) {
			w.Header().Set("Trailer", "Grpc-Status")
			w.Header()["Content-Length"] = nil // some clients take the end of the body for the end of the call
			text(http.StatusOK, typeGRPC, string(make([]byte, grpcPrefixBytes)))(w)
			w.Header().Set("Grpc-Status", "0")
		}
	case isJSON(r):
		return text(http.StatusOK, typeJSON, "{}")
	}
	return text(http.StatusOK, typeProtobuf, "")
}

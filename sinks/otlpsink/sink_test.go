//go:build !nootlp

package otlpsink

import (
	"context"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	logs "go.opentelemetry.io/proto/slim/otlp/collector/logs/v1"
	logdata "go.opentelemetry.io/proto/slim/otlp/logs/v1"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/weir-agent/weir/internal/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// receiver takes logs. The text of a record is the schema URL of a resource.
type receiver struct {
	gate     sinktest.Gate
	mu       sync.Mutex
	texts    [][]byte
	requests []string // the tenant and the texts of each
	rejected int64
}

func (r *receiver) take(tenant string, m *logs.ExportLogsServiceRequest) proto.Message {
	r.gate.Pass()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range m.ResourceLogs {
		r.texts, tenant = append(r.texts, []byte(l.SchemaUrl)), tenant+" "+l.SchemaUrl
	}
	r.requests = append(r.requests, tenant)
	return &logs.ExportLogsServiceResponse{PartialSuccess: &logs.ExportLogsPartialSuccess{
		RejectedLogRecords: r.rejected, ErrorMessage: "a warning, or the reason",
	}}
}

func (r *receiver) serve(t *testing.T, protocol string) (url string) {
	if protocol == ProtocolHTTP {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			packed, _ := io.ReadAll(req.Body)
			body, err := decompress(&storedhttp.Request{Header: req.Header, Body: packed})
			m := new(logs.ExportLogsServiceRequest)
			if err != nil || proto.Unmarshal(body, m) != nil {
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			body, _ = proto.Marshal(r.take(req.Header.Get("X-Tenant"), m))
			w.Write(body)
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, call grpc.ServerStream) error {
		m := new(logs.ExportLogsServiceRequest)
		if err := call.RecvMsg(m); err != nil {
			return err
		}
		return call.SendMsg(r.take(strings.Join(metadata.ValueFromIncomingContext(call.Context(), "x-tenant"), ""), m))
	}))
	go server.Serve(l)
	t.Cleanup(server.Stop)
	return "http://" + l.Addr().String()
}

func stored(text string, header http.Header) []byte {
	body, _ := proto.Marshal(&logs.ExportLogsServiceRequest{ResourceLogs: []*logdata.ResourceLogs{{SchemaUrl: text}}})
	payload, _ := storedhttp.Encode(&storedhttp.Request{Method: "POST", Target: "/v1/logs", Header: header, Body: body})
	return payload
}

// asLogs turns the suite's records into requests.
type asLogs struct{ sinks.Sink }

func (a asLogs) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	b.Records = slices.Clone(b.Records)
	for i := range b.Records {
		b.Records[i].Payload = stored(string(b.Records[i].Payload), nil)
	}
	return a.Sink.Deliver(ctx, b)
}

func TestSuite(t *testing.T) {
	for _, protocol := range []string{ProtocolGRPC, ProtocolHTTP} {
		t.Run(protocol, func(t *testing.T) {
			sinktest.Run(t, func(t *testing.T) sinktest.Fixture {
				r := new(receiver)
				s := sinktest.Open(t, New, Options{URL: r.serve(t, protocol), Protocol: protocol})
				return sinktest.Fixture{Sink: asLogs{s}, Stall: r.gate.Stall, Got: func() [][]byte {
					r.mu.Lock()
					defer r.mu.Unlock()
					return slices.Clone(r.texts)
				}}
			})
		})
	}
}

func TestMerging(t *testing.T) {
	of := func(tenant, text string) string {
		return string(stored(text, http.Header{"X-Tenant": {tenant}, "Traceparent": {text}}))
	}
	b := sinktest.BatchOf(of("a", "1"), of("b", "2"), "plain", of("a", "3"), of("a", "4"))
	for _, protocol := range []string{ProtocolGRPC, ProtocolHTTP} {
		for rejected, want := range []sinks.Verdict{sinks.Delivered, sinks.Reject} {
			r := &receiver{rejected: int64(rejected)}
			s := sinktest.Open(t, New, Options{URL: r.serve(t, protocol), Protocol: protocol, MergeBytes: 15})
			for i, o := range s.Deliver(t.Context(), b) {
				if i != 2 && o.Verdict != want || i == 2 && o.Verdict != sinks.Reject ||
					o.Isolated != (o.Verdict == sinks.Reject) {
					t.Errorf("%s, record %d: %+v", protocol, i, o)
				}
			}
			r.mu.Lock()
			if slices.Sort(r.requests); !slices.Equal(r.requests, []string{"a 1 3", "a 4", "b 2"}) {
				t.Errorf("%s: the requests are %q", protocol, r.requests)
			}
			r.mu.Unlock()
		}
	}
}

func TestSilentReceiverTimesOut(t *testing.T) {
	for _, protocol := range []string{ProtocolGRPC, ProtocolHTTP} {
		r := new(receiver)
		s := sinktest.Open(t, New, Options{URL: r.serve(t, protocol), Protocol: protocol, Timeout: 50 * time.Millisecond})
		_, release := r.gate.Stall()
		if o := (asLogs{s}).Deliver(t.Context(), sinktest.BatchOf("x"))[0]; o.Verdict != sinks.Retry ||
			!strings.Contains(o.Reason, "sink.otlp.timeout") {
			t.Errorf("%s: %+v", protocol, o)
		}
		release()
	}
}

// A gRPC server greets every client with a SETTINGS frame.
func TestHTTPToAGRPCPortNamesTheSetting(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		io.WriteString(conn, "\x00\x00\x00\x04\x00\x00\x00\x00\x00")
	}))
	defer server.Close()
	s := sinktest.Open(t, New, Options{URL: server.URL})
	if o := (asLogs{s}).Deliver(t.Context(), sinktest.BatchOf("x"))[0]; o.Verdict != sinks.Retry ||
		!strings.Contains(o.Reason, "sink.otlp.protocol") {
		t.Errorf("%+v", o)
	}
}

// The receiver's certificate is verified, and a token that it quotes stays out of the reason.
func TestTLSAndToken(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		said := "got " + r.Header.Get("Authorization")
		if r.Header.Get("Content-Type") == "application/grpc+proto" {
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set("Grpc-Status", "16")
			w.Header().Set("Grpc-Message", said)
			return
		}
		http.Error(w, said, http.StatusUnauthorized)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	ca := sinktest.File(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	for _, protocol := range []string{ProtocolGRPC, ProtocolHTTP} {
		for file, want := range map[string]string{ca: "got Bearer [redacted]", "": "unknown authority"} {
			o := Options{URL: server.URL, Protocol: protocol, CAFile: file, TokenFile: sinktest.File(t, "secret\n")}
			got := asLogs{sinktest.Open(t, New, o)}.Deliver(t.Context(), sinktest.BatchOf("x"))[0]
			if !strings.Contains(got.Reason, want) || got.Unsent != (file == "") {
				t.Errorf("%s: %+v, want %q", protocol, got, want)
			}
		}
	}
}

// Checks the table in docs/otlp.md, "Delivery".
func TestOutcomes(t *testing.T) {
	r, _ := decode(stored("x", nil))
	for want, statuses := range map[sinks.Verdict][]int{
		sinks.Delivered: {200, 204}, sinks.Retry: {429, 502, 503, 504}, sinks.Hold: {307, 401, 403, 404},
		sinks.Split: {413}, sinks.Reject: {400, 422, 500},
	} {
		for _, code := range statuses {
			o := httpOutcome(r, &http.Response{StatusCode: code, Header: http.Header{"Retry-After": {"7"}}}, nil)
			if o.Verdict != want || want == sinks.Retry && o.RetryAfter != 7*time.Second {
				t.Errorf("%d: %+v, want %v", code, o, want)
			}
		}
	}
	page := &http.Response{StatusCode: 200, Header: http.Header{"Content-Type": {"text/html"}}}
	if o := httpOutcome(r, page, []byte("<p>Sign in")); o.Verdict != sinks.Hold {
		t.Errorf("a web page: %+v", o)
	}
	for code, want := range map[codes.Code]sinks.Verdict{
		codes.Unavailable: sinks.Retry, codes.DataLoss: sinks.Retry, codes.ResourceExhausted: sinks.Split,
		codes.Unimplemented: sinks.Hold, codes.Unauthenticated: sinks.Hold, codes.InvalidArgument: sinks.Reject,
		codes.Internal: sinks.Reject,
	} {
		if o := grpcOutcome(status.New(code, "")); o.Verdict != want {
			t.Errorf("%v: %+v, want %v", code, o, want)
		}
	}
	st, _ := status.New(codes.ResourceExhausted, "").
		WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(time.Minute)})
	if o := grpcOutcome(st); o.Verdict != sinks.Retry || o.RetryAfter != time.Minute {
		t.Errorf("with a hint: %+v", o)
	}
}

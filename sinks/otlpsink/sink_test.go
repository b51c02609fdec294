//go:build !nootlp

package otlpsink

import (
	"context"
	"encoding/pem"
	"fmt"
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

	"github.com/weir-agent/weir/internal/format/otlp"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/auth"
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
		RejectedLogRecords: r.rejected, ErrorMessage: strings.Repeat("too old", int(r.rejected)),
	}}
}

func (r *receiver) serve(t *testing.T, protocol string) (url string) {
	if protocol == ProtocolHTTP {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			packed, _ := io.ReadAll(req.Body)
			body, err := otlp.Signals()[0].Message(req.Header, packed, storedhttp.Unlimited)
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
	b := sinktest.BatchOf(of("a", "1"), of("b", "2"), of("a", "cut short")[:30], of("a", "3"), of("a", "4"))
	for _, protocol := range []string{ProtocolGRPC, ProtocolHTTP} {
		for rejected := range 2 {
			discarded := 0
			r := &receiver{rejected: int64(rejected)}
			s := sinktest.Open(t, New, Options{URL: r.serve(t, protocol), Protocol: protocol, MergeBytes: 15})
			for i, o := range s.Deliver(t.Context(), b) {
				discarded += o.ItemsDiscarded
				if i != 2 && o.Verdict != sinks.Delivered || i == 2 && o.Verdict != sinks.Reject ||
					o.Isolated != (o.Verdict == sinks.Reject) {
					t.Errorf("%s, record %d: %+v", protocol, i, o)
				}
			}
			r.mu.Lock()
			if discarded != rejected*len(r.requests) {
				t.Errorf("%s: %d items of %d requests count as discarded, want %d of each", protocol, discarded, len(r.requests), rejected)
			}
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

// Checks the table in docs/sources/otlp.md, "Delivery".
func TestOutcomes(t *testing.T) {
	answer := func(status int, body string) sinks.Outcome {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			w.Header().Set("Retry-After", "7")
			w.WriteHeader(status)
			io.WriteString(w, body)
		}))
		defer server.Close()
		return asLogs{sinktest.Open(t, New, Options{URL: server.URL})}.Deliver(t.Context(), sinktest.BatchOf("x"))[0]
	}
	for want, statuses := range map[sinks.Verdict][]int{
		sinks.Delivered: {200, 204}, sinks.Retry: {429, 500, 503, 504}, sinks.Hold: {260, 307, 401, 402, 403, 404},
		sinks.Split: {413}, sinks.Reject: {400, 422},
	} {
		for _, code := range statuses {
			if o := answer(code, ""); o.Verdict != want || want == sinks.Retry && o.RetryAfter != 7*time.Second {
				t.Errorf("%d: %+v, want %v", code, o, want)
			}
		}
	}
	for body, want := range map[string]sinks.Verdict{
		"<p>Sign in": sinks.Hold, `{"error":"no such project"}`: sinks.Hold, strings.Repeat("x", 2000): sinks.Hold,
		"OK": sinks.Delivered, `{"error":null}`: sinks.Delivered,
	} {
		if o := answer(200, body); o.Verdict != want {
			t.Errorf("200 with %.30s: %+v, want %v", body, o, want)
		}
	}
	if o := answer(200, `{"partialSuccess":{"errorMessage":"old schema"}}`); !strings.Contains(o.Reason, "old schema") {
		t.Errorf("a warning: %+v", o)
	}
	for code, want := range map[codes.Code]sinks.Verdict{
		codes.Unavailable: sinks.Retry, codes.DataLoss: sinks.Retry, codes.ResourceExhausted: sinks.Split,
		codes.Unimplemented: sinks.Hold, codes.Unauthenticated: sinks.Hold, codes.InvalidArgument: sinks.Reject,
		codes.Internal: sinks.Reject,
	} {
		if o := grpcOutcome(&request{}, status.New(code, "")); o.Verdict != want {
			t.Errorf("%v: %+v, want %v", code, o, want)
		}
	}
	st, _ := status.New(codes.ResourceExhausted, "").
		WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(time.Minute)})
	if o := grpcOutcome(&request{}, st); o.Verdict != sinks.Retry || o.RetryAfter != time.Minute {
		t.Errorf("with a hint: %+v", o)
	}
}

func TestStreamsAreSignalsOfTenants(t *testing.T) {
	streamOf := sinks.AbilitiesOf(sinktest.Open(t, New, Options{URL: "http://127.0.0.1:4318"})).Stream
	of := func(path, tenant, body string) sinks.Stream {
		header := http.Header{"X-Tenant": {tenant}, "Traceparent": {body[:1]}}
		payload, _ := storedhttp.Encode(&storedhttp.Request{Method: "POST", Target: path, Header: header, Body: []byte(body)})
		return streamOf(&sinktest.BatchOf(string(payload)).Records[0])
	}
	logs, metrics := of("/v1/logs", "a", "1"), of("/v1/metrics", "a", "1")
	if logs != of("/v1/logs", "a", strings.Repeat("2", 1<<20)) {
		t.Error("the body or a tracing header makes another stream")
	}
	if logs == of("/v1/logs", "b", "1") || logs.Key == metrics.Key {
		t.Error("two tenants or signals are one stream")
	}
	if logs.Ordered || !metrics.Ordered {
		t.Errorf("logs are %+v and metrics %+v, want only the metrics in order", logs, metrics)
	}
}

// A renewed connection works, and a serial call leaves the rest unsent after a failure.
func TestSerialCallsAcrossARenewal(t *testing.T) {
	b := sinktest.BatchOf(string(stored("1", nil)), string(stored("2", nil)))
	b.Serial = true
	for _, protocol := range []string{ProtocolGRPC, ProtocolHTTP} {
		s := sinktest.Open(t, New, Options{URL: new(receiver).serve(t, protocol), Protocol: protocol, MergeBytes: 1})
		var conns []net.Conn
		for range 2 {
			if out := s.Deliver(t.Context(), b); out[0].Verdict != sinks.Delivered || out[1].Verdict != sinks.Delivered {
				t.Fatalf("%s: %+v", protocol, out)
			}
			conns = append(conns, s.client.Conns.All()...)
			s.transport.renew()
		}
		if len(slices.Compact(conns)) < 2 {
			t.Errorf("%s: the connection was not renewed", protocol)
		}
		_ = s.Close()
		if out := s.Deliver(t.Context(), b); out[0].Verdict != sinks.Retry || !strings.HasPrefix(out[1].Reason, "not sent") {
			t.Errorf("%s, after a failure: %+v", protocol, out)
		}
	}
}

func TestLogins(t *testing.T) {
	got := make(chan string, 1)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/token" {
			w.Header().Set("Content-Type", "application/json")
			io.WriteString(w, `{"access_token":"issued"}`)
			return
		}
		io.Copy(io.Discard, r.Body)
		got <- r.Header.Get("Authorization")
	}))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()
	secret := sinktest.File(t, "secret")
	for want, o := range map[string]Options{
		"Basic d2VpcjpzZWNyZXQ=": {Username: "weir", PasswordFile: secret},
		"Bearer issued":          {OAuth: auth.OAuth{TokenURL: server.URL + "/token", ClientID: "weir", SecretFile: secret}},
		"AWS4-HMAC-SHA256 Credential=key/": {
			AWSService: "logs", AWSRegion: "here", AWS: auth.AWS{AccessKey: "key", SecretKeyFile: secret},
		},
	} {
		o.URL = server.URL
		for _, o.Protocol = range []string{ProtocolHTTP, ProtocolGRPC} {
			if o.AWSService != "" && o.Protocol == ProtocolGRPC {
				continue
			}
			asLogs{sinktest.Open(t, New, o)}.Deliver(t.Context(), sinktest.BatchOf("x"))
			if header := <-got; !strings.HasPrefix(header, want) {
				t.Errorf("%s: Authorization is %q, want %q", o.Protocol, header, want)
			}
		}
	}
}

func TestMetadataThatGRPCWouldRefuse(t *testing.T) {
	got := fmt.Sprint(map[string][]string(metadataOf(http.Header{"X-City": {"Köln"}, "X-Bin": {"YQ==, Yg"}})))
	if want := "map[x-bin:[a b] x-city:[K%C3%B6ln]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOnlyAnExplicitConcurrencyIsParallel(t *testing.T) {
	for concurrency, want := range map[int]bool{0: false, 4: true} {
		a := sinks.AbilitiesOf(sinktest.Open(t, New, Options{URL: "http://127.0.0.1", Concurrency: concurrency}))
		if a.Parallel != want || a.RequestsPerBatch != 4 {
			t.Errorf("concurrency %d: Parallel is %v, with %d requests", concurrency, a.Parallel, a.RequestsPerBatch)
		}
	}
}

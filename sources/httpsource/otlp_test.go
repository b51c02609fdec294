package httpsource

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/pierrec/lz4/v4"
	logs "go.opentelemetry.io/proto/slim/otlp/collector/logs/v1"
	logdata "go.opentelemetry.io/proto/slim/otlp/logs/v1"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/weir-agent/weir/internal/format/otlp"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// startOTLP starts a source for which no sink takes metrics.
func startOTLP(t *testing.T, o Options) *rig {
	return startWith(t, func(log sources.Log) (*Source, error) {
		o.Route = func(path string) sources.Log { return map[string]sources.Log{"/v1/logs": log, "/v1/traces": log}[path] }
		return NewOTLP(OTLPOptions{Listen: []string{"127.0.0.1:0"}, Server: o}, nil)
	})
}

func TestOTLPOverHTTP(t *testing.T) {
	e := startOTLP(t, Options{})
	const one = `{"resourceLogs":[{}]}`
	for _, tc := range []struct {
		path, kind, body string
		status, stored   int
		reply            string
	}{
		{"/v1/logs", typeJSON + "; charset=utf-8", one, 200, 1, "{}"},
		{"/v1/logs", typeProtobuf, "\n\x00", 200, 1, ""},
		{"/v1/logs", typeProtobuf, "", 200, 0, ""},
		{"/v1/logs", typeJSON, `{ "resourceLogs": [] }`, 200, 0, "{}"},
		{"/v1/traces", typeJSON, one, 400, 0, `"code":3`},
		{"/v1/logs", typeJSON, one + one, 400, 0, `"code":3`},
		{"/v1/logs", typeProtobuf, "\n\x05a", 400, 0, "\b\x03"},
		{"/v1/logs", typeJSON, `{"resourceLogs":[` + strings.Repeat("{},", 2<<20) + "{}]}", 413, 0, "otlp.memory_bytes"},
		{"/v1/logs", "text/plain", one, 415, 0, "Content-Type"},
		{"/v1/metrics", typeJSON, "{}", 404, 0, "sink.paths, or set OTEL_METRICS_EXPORTER=none"},
		{"/other", typeJSON, one, 404, 0, `"code":12`},
		{"/v1/logs", "Application/JSON", one, 200, 1, "{}"},
		{"/v1/logs", typeJSON, `{"resourceLogs":[],"future":1}`, 200, 0, "{}"},
		{"/v1/logs", typeJSON, `{"resourceLogs":[null,{"schemaUrl":"\ud83d"}],"resourceLogs":[]}`, 200, 1, "{}"},
	} {
		got := e.do(http.MethodPost, tc.path, tc.body, "Content-Type", tc.kind)
		if n := len(e.log.take()); got.status != tc.status || n != tc.stored || !strings.Contains(got.body, tc.reply) {
			t.Errorf("%s %.40q: %d %q, %d stored", tc.path, tc.body, got.status, got.body, n)
		}
	}
}

// fullLog refuses every record.
type fullLog struct{ sources.Log }

func (fullLog) Append(record.Durability, ...[]byte) (wab.Ticket, error) {
	return wab.Ticket{}, wab.ErrFull
}

func TestAnExportThatIsNotStoredIsRefused(t *testing.T) {
	e := startWith(t, func(sources.Log) (*Source, error) {
		return NewOTLP(OTLPOptions{Listen: []string{"127.0.0.1:0"}}, fullLog{})
	})
	got := e.do(http.MethodPost, "/v1/logs", `{"resourceLogs":[{}]}`, "Content-Type", typeJSON)
	if got.status != http.StatusServiceUnavailable {
		t.Errorf("got %d %q, want 503", got.status, got.body)
	}
}

// callCompressed makes a gRPC call whose valid, plain message claims to be compressed.
func callCompressed(t *testing.T, to *rig, encoding string) http.Header {
	t.Helper()
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost,
		"http://"+to.src.Addr().String()+otlp.Signals()[0].Method, strings.NewReader("\x01\x00\x00\x00\x02\n\x00"))
	r.Header = http.Header{"Content-Type": {typeGRPC}, "Grpc-Encoding": {encoding}, "Authorization": {"Bearer secret"}}
	response, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	return response.Header
}

// Each message is small on the wire and within max_body_bytes, so only the budget bounds what many of
// them take together.
func TestGRPCDecompressionIsChargedToTheBudget(t *testing.T) {
	e := startOTLP(t, Options{MaxBodyBytes: 1 << 20})
	conn, err := grpc.NewClient("passthrough:///"+e.src.Addr().String(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	e.src.memory.take(e.src.set.MemoryBytes - 500_000) // as if by other calls
	for size, want := range map[int]codes.Code{1000: codes.OK, 900_000: codes.Unavailable} {
		sent := &logs.ExportLogsServiceRequest{ResourceLogs: []*logdata.ResourceLogs{{SchemaUrl: strings.Repeat("x", size)}}}
		err := conn.Invoke(t.Context(), otlp.Signals()[0].Method, sent, new(logs.ExportLogsServiceResponse),
			grpc.UseCompressor(gzip.Name))
		if status.Code(err) != want {
			t.Errorf("%d bytes: got %v, want %v", size, err, want)
		}
	}
}

func TestOTLPOverGRPC(t *testing.T) {
	t.Setenv("TOKEN", "secret")
	e := startOTLP(t, Options{TokenEnv: "TOKEN", MaxBodyBytes: 1 << 20})
	call := func(to *rig, signal int, token string, size int, options ...grpc.CallOption) (proto.Message, *status.Status) {
		conn, err := grpc.NewClient("passthrough:///"+to.src.Addr().String(),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token, "x-tenant", "a")
		sent := &logs.ExportLogsServiceRequest{ResourceLogs: []*logdata.ResourceLogs{{SchemaUrl: strings.Repeat("x", size)}}}
		err = conn.Invoke(ctx, otlp.Signals()[signal].Method, sent, new(logs.ExportLogsServiceResponse), options...)
		return sent, status.Convert(err)
	}
	want := func(code codes.Code, text string) func(proto.Message, *status.Status) *status.Status {
		return func(_ proto.Message, st *status.Status) *status.Status {
			t.Helper()
			if st.Code() != code || !strings.Contains(st.Message(), text) || len(e.log.take()) > 0 {
				t.Errorf("got %v, want %v with %q and nothing stored", st, code, text)
			}
			return st
		}
	}
	for _, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
		sent, st := call(e, 0, "secret", 500_000, options...)
		if st.Code() != codes.OK {
			t.Fatal(st)
		}
		r, _ := storedhttp.Decode([]byte(e.log.take()[0]))
		body, err := e.src.decompressed(r.Body, r.Header.Get("Content-Encoding"), &charge{budget: &budget{limit: 1 << 30}})
		got := new(logs.ExportLogsServiceRequest)
		if err != nil || proto.Unmarshal(body, got) != nil || !proto.Equal(got, sent) || r.Target != "/v1/logs" ||
			r.Header.Get("X-Tenant") != "a" || r.Header.Get("Content-Type") != typeProtobuf {
			t.Errorf("stored %s %v: %v", r.Target, r.Header, err)
		}
		want(codes.ResourceExhausted, "source.otlp.max_body_bytes")(call(e, 0, "secret", 1<<20, options...))
	}
	for name, code := range map[string]string{"br": "12", "": "13"} { // UNIMPLEMENTED, INTERNAL
		h := callCompressed(t, e, name)
		if h.Get("Grpc-Status") != code || h.Get("Grpc-Accept-Encoding") != "gzip,deflate,zstd,snappy" || len(e.log.take()) > 0 {
			t.Errorf("a message that is compressed with %q got %v", name, h)
		}
	}
	want(codes.Unauthenticated, "source.otlp.token_file")(call(e, 0, "wrong", 1))
	want(codes.Unimplemented, "sink.paths")(call(e, 1, "secret", 1))
	want(codes.Unimplemented, "use source.otlp")(call(start(t, Options{}), 0, "", 1))
	e.src.memory.take(e.src.set.MemoryBytes)
	details := want(codes.Unavailable, "memory_bytes")(call(e, 0, "secret", 1)).Details()
	if len(details) != 1 || details[0].(*errdetails.RetryInfo).RetryDelay.Seconds != 1 {
		t.Errorf("the retry hint is %v", details)
	}
}

func TestExportsAreStoredInAFormThatSinksRead(t *testing.T) {
	e := startOTLP(t, Options{})
	export := func(size int) []byte {
		body, _ := proto.Marshal(&logs.ExportLogsServiceRequest{
			ResourceLogs: []*logdata.ResourceLogs{{SchemaUrl: strings.Repeat("x", size)}},
		})
		return body
	}
	small, large := export(100), export(17<<20)
	var framed, lz bytes.Buffer
	for _, w := range []io.WriteCloser{snappy.NewBufferedWriter(&framed), lz4.NewWriter(&lz)} {
		w.Write(small)
		w.Close()
	}
	for encoding, bodies := range map[string][2][]byte{
		"snappy": {snappy.Encode(nil, small), small}, "x-snappy-framed": {framed.Bytes(), small},
		"lz4": {lz.Bytes(), small}, "identity": {large, large},
	} {
		got := e.do(http.MethodPost, "/v1/logs", string(bodies[0]), "Content-Type", typeProtobuf,
			"Content-Encoding", encoding, "X-City", "K\xf6ln")
		if got.status != http.StatusOK {
			t.Fatalf("%s: %d %q", encoding, got.status, got.body)
		}
		r, _ := storedhttp.Decode([]byte(e.log.take()[0]))
		message, err := otlp.Signals()[0].Message(r.Header, r.Body, storedhttp.Unlimited)
		if !bytes.Equal(message, bodies[1]) || r.Header.Get("X-City") != "K%F6ln" {
			t.Errorf("%s: %d bytes with %v: %v", encoding, len(message), r.Header, err)
		}
	}
}

func TestGRPCHealthCheckIsNoRefusal(t *testing.T) {
	t.Setenv("TOKEN", "secret")
	e := startOTLP(t, Options{TokenEnv: "TOKEN"})
	conn, err := grpc.NewClient("passthrough:///"+e.src.Addr().String(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	got, err := health.NewHealthClient(conn).Check(t.Context(), new(health.HealthCheckRequest))
	if got.GetStatus() != health.HealthCheckResponse_SERVING || e.src.Stats().Refused > 0 {
		t.Errorf("%v, %v, %+v", got, err, e.src.Stats())
	}
}

func TestAnExpiredCallIsNotStored(t *testing.T) {
	e := startOTLP(t, Options{})
	for timeout, stored := range map[string]int{"1n": 0, "1H": 1, "99999999H": 1} {
		r := httptest.NewRequest(http.MethodPost, "http://localhost"+otlp.Signals()[0].Method,
			strings.NewReader("\x00\x00\x00\x00\x02\n\x00"))
		r.ProtoMajor = 2
		r.Header = http.Header{"Content-Type": {typeGRPC}, "Grpc-Timeout": {timeout}}
		w := httptest.NewRecorder()
		e.src.serve(w, r)
		expired := w.Header().Get("Grpc-Status") == "4"
		if len(e.log.take()) != stored || expired != (stored == 0) {
			t.Errorf("%s: %v", timeout, w.Header())
		}
	}
}

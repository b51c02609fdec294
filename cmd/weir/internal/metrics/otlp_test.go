package metrics

import (
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/metrics/v1"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// oneOfEach has one data point of each type.
func oneOfEach() prometheus.Gatherer {
	counter := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "a_total", Help: "A."}, []string{"shard"})
	counter.WithLabelValues("0").Add(3)
	gauge := prometheus.NewGauge(prometheus.GaugeOpts{Name: "b_bytes", Help: "B.", Unit: "bytes"})
	gauge.Set(-1.5)
	histogram := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "c", Help: "C.", Buckets: []float64{1, 2}})
	for _, v := range []float64{1, 2, 2, 5, 5, 5} {
		histogram.Observe(v)
	}
	summary := prometheus.NewSummary(prometheus.SummaryOpts{Name: "d", Help: "D.", Objectives: map[float64]float64{0.5: 0}})
	summary.Observe(4)
	all := prometheus.NewRegistry()
	all.MustRegister(counter, gauge, histogram, summary)
	return all
}

func samplePusher(t *testing.T, url string) *pusher {
	t.Helper()
	p, err := newPusher(url, "", oneOfEach(), slog.New(slog.DiscardHandler))
	must(t, err)
	return p
}

func TestEachTypeOfMetricIsConverted(t *testing.T) {
	const text = `resource_metrics {
		resource { attributes { key: "host.name" value { string_value: "here" } } }
		schema_url: "https://opentelemetry.io/schemas/1.45.0"
		scope_metrics {
			scope { name: "go.opentelemetry.io/contrib/bridges/prometheus" }
			metrics { name: "a_total" description: "A." sum {
				aggregation_temporality: AGGREGATION_TEMPORALITY_CUMULATIVE is_monotonic: true
				data_points { attributes { key: "shard" value { string_value: "0" } }
					start_time_unix_nano: 1 time_unix_nano: 2 as_double: 3 } } }
			metrics { name: "b_bytes" description: "B." unit: "By" gauge {
				data_points { time_unix_nano: 2 as_double: -1.5 } } }
			metrics { name: "c" description: "C." histogram {
				aggregation_temporality: AGGREGATION_TEMPORALITY_CUMULATIVE
				data_points { start_time_unix_nano: 1 time_unix_nano: 2 count: 6 sum: 20
					explicit_bounds: [1, 2] bucket_counts: [1, 2, 3] } } }
			metrics { name: "d" description: "D." summary {
				data_points { start_time_unix_nano: 1 time_unix_nano: 2 count: 1 sum: 4
					quantile_values { quantile: 0.5 value: 4 } } } }
		} }`
	var want collectorpb.ExportMetricsServiceRequest
	must(t, prototext.Unmarshal([]byte(text), &want))
	families, err := oneOfEach().Gather()
	must(t, err)
	got := exportRequest(families, map[string]string{"host.name": "here"}, span{start: 1, now: 2})
	if !proto.Equal(got, &want) {
		t.Errorf("got\n%v\nwant\n%v", got, &want)
	}
}

func TestTheStandardVariablesShapeTheRequests(t *testing.T) {
	var sizes []int
	end := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer a=b" || r.Header.Get("General") != "" {
			t.Errorf("header %v", r.Header)
		}
		unzipped, err := gzip.NewReader(r.Body)
		if err != nil || r.Header.Get("Content-Encoding") != "gzip" {
			t.Errorf("the body is not compressed: %v", err)
			return
		}
		body, _ := io.ReadAll(unzipped) // a part does not decode
		var request collectorpb.ExportMetricsServiceRequest
		if err := proto.Unmarshal(body, &request); err != nil {
			t.Error(err)
			return
		}
		resource := map[string]string{}
		for _, a := range request.ResourceMetrics[0].Resource.Attributes {
			resource[a.Key] = a.Value.GetStringValue()
		}
		if resource["service.name"] != "buffer" || resource["site"] != "a, b" || resource["host.name"] != "node" {
			t.Errorf("resource %v", resource)
		}
		sizes = append(sizes, len(request.ResourceMetrics[0].ScopeMetrics[0].Metrics))
	}))
	end.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	end.StartTLS()
	defer end.Close()
	key, err := x509.MarshalPKCS8PrivateKey(end.TLS.Certificates[0].PrivateKey)
	must(t, err)
	both := filepath.Join(t.TempDir(), "both.pem")
	must(t, os.WriteFile(both, slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: end.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})), 0o600))
	for variable, value := range map[string]string{
		"OTEL_EXPORTER_OTLP_HEADERS":             "general=1",
		"OTEL_EXPORTER_OTLP_METRICS_HEADERS":     "no value, authorization = Bearer%20a=b",
		"OTEL_EXPORTER_OTLP_COMPRESSION":         "GZIP",
		"OTEL_EXPORTER_OTLP_METRICS_CERTIFICATE": both,
		"OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE":  both,
		"OTEL_EXPORTER_OTLP_CLIENT_KEY":          both,
		"OTEL_EXPORTER_OTLP_TIMEOUT":             "120000",
		"OTEL_METRIC_EXPORT_TIMEOUT":             "120000",
		"OTEL_METRIC_EXPORT_INTERVAL":            "soon",
		"OTEL_METRIC_EXPORT_MAX_BATCH_SIZE":      "3",
		"OTEL_RESOURCE_ATTRIBUTES":               "service.name=other, site = a%2C%20b,host.name=node",
		"OTEL_SERVICE_NAME":                      "buffer",
	} {
		t.Setenv(variable, value)
	}

	must(t, samplePusher(t, end.URL).push(t.Context()))
	end.Close()
	if !slices.Equal(sizes, []int{3, 1}) {
		t.Errorf("the requests had %v metrics, want 3 and 1", sizes)
	}
}

func TestMetricsAreSentAtEachInterval(t *testing.T) {
	paths := make(chan string, 2)
	end := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case paths <- r.URL.Path:
		default:
		}
	}))
	defer end.Close()
	t.Setenv("OTEL_METRIC_EXPORT_INTERVAL", "1")
	stop := samplePusher(t, end.URL+"/own/path").start(t.Context(), slog.New(slog.DiscardHandler))
	for range 2 {
		if path := <-paths; path != "/own/path" {
			t.Errorf("got the path %s", path)
		}
	}
	must(t, stop(t.Context()))
}

func TestRefusalsAreRetriedOrReported(t *testing.T) {
	partial, err := proto.Marshal(&collectorpb.ExportMetricsServiceResponse{
		PartialSuccess: &collectorpb.ExportMetricsPartialSuccess{RejectedDataPoints: 2, ErrorMessage: "too old"},
	})
	must(t, err)
	for _, test := range []struct {
		status    int
		body      string
		requests  int64
		wantError string
	}{
		{http.StatusServiceUnavailable, "", 2, ""},
		{http.StatusUnauthorized, "no token", 1, `401: "no token"`},
		{http.StatusOK, string(partial), 1, `rejected 2 data points: "too old"`},
	} {
		var requests atomic.Int64
		end := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) == 1 {
				w.Header().Set("Content-Type", protobufType)
				w.Header().Set("Retry-After", "0")
				w.WriteHeader(test.status)
				io.WriteString(w, test.body)
			}
		}))
		got := ""
		if err := samplePusher(t, end.URL).push(t.Context()); err != nil {
			got = err.Error()
		}
		end.Close()
		asExpected := strings.HasSuffix(got, test.wantError) && (got == "") == (test.wantError == "")
		if !asExpected || requests.Load() != test.requests {
			t.Errorf("status %d: %d requests and the error %q, want %d and %q", test.status, requests.Load(), got,
				test.requests, test.wantError)
		}
	}
}

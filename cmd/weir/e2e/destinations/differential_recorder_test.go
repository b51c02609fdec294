//go:build servers

package destinations

import (
	"bytes"
	"compress/gzip"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	logs "go.opentelemetry.io/proto/slim/otlp/logs/v1"
	metrics "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	traces "go.opentelemetry.io/proto/slim/otlp/trace/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// recorder is a proxy that keeps each record that its server accepts, with the URL and headers of its request. How
// records are grouped into requests depends on timing, so it leaves that out.
type recorder struct {
	*httptest.Server
	t *testing.T

	mu     sync.Mutex
	server *url.URL
	seen   facts
}

func newRecorder(t *testing.T) *recorder {
	r := &recorder{t: t}
	r.Server = httptest.NewServer(r)
	t.Cleanup(r.Close)
	return r
}

func (r *recorder) reset(server string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.server, _ = url.Parse(server) // it has matched sinkURL
	r.seen = nil
}

func (r *recorder) accepted(bool) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.seen, "\n")
}

func (r *recorder) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	body, err := readAndKeepBody(request)
	if err != nil {
		r.t.Errorf("%s: %v", request.URL, err)
	}
	maskValidSignature(request.Header, body)
	head := requestHead(request)
	request.Header.Del("Accept-Encoding")
	answer := httptest.NewRecorder()
	httputil.NewSingleHostReverseProxy(r.server).ServeHTTP(answer, request)

	var bulk struct {
		Items []map[string]struct{ Status int }
	}
	_ = json.Unmarshal(answer.Body.Bytes(), &bulk) // only a bulk request has a status for each record
	for i, record := range splitRecords(body) {
		status := answer.Code
		if i < len(bulk.Items) {
			for _, item := range bulk.Items[i] {
				status = item.Status
			}
		}
		if status/100 == 2 {
			r.seen = append(r.seen, record+" in "+head)
		}
	}
	maps.Copy(w.Header(), answer.Header())
	w.WriteHeader(answer.Code)
	w.Write(answer.Body.Bytes())
}

// signingKey is that of every sink that signs its requests.
const signingKey = "the key of the differential test"

var signingSecret = "whsec_" + base64.StdEncoding.EncodeToString([]byte(signingKey))

// maskValidSignature hides what depends on the time of the attempt. A wrong signature stays, and is a difference.
func maskValidSignature(header http.Header, body string) {
	mac := hmac.New(sha256.New, []byte(signingKey))
	fmt.Fprintf(mac, "%s.%s.%s", header.Get("Webhook-Id"), header.Get("Webhook-Timestamp"), body)
	if header.Get("Webhook-Signature") == "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)) {
		header.Set("Webhook-Signature", "valid")
		header.Set("Webhook-Timestamp", "*")
	}

	signedAt, signature, _ := strings.Cut(strings.TrimPrefix(header.Get("Stripe-Signature"), "t="), ",v1=")
	mac = hmac.New(sha256.New, []byte(signingSecret)) // Stripe's key is the text of the secret
	fmt.Fprintf(mac, "%s.%s", signedAt, body)
	if signature == fmt.Sprintf("%x", mac.Sum(nil)) {
		header.Set("Stripe-Signature", "valid")
	}
}

var weirVersion = regexp.MustCompile(`weir/[^ "]+`)

func requestHead(r *http.Request) string {
	header := r.Header.Clone()
	header.Del("Content-Length")
	varying := []string{"X-Splunk-Request-Channel"}
	if header.Get("Weir-Record-Count") != "" {
		varying = append(varying, "Weir-Record-Count", "Weir-Positions", "Weir-Appended", "Idempotency-Key")
	}
	for _, name := range varying {
		if header.Get(name) != "" {
			header.Set(name, "*")
		}
	}
	target := r.URL.String()
	if header.Get("Weir-Record-Count") != "" {
		target = recordID.ReplaceAllString(target, "KEY")
	}
	return weirVersion.ReplaceAllString(fmt.Sprintf("%s %s %v", r.Method, target, header), "weir/VERSION")
}

// readAndKeepBody returns a request's body as text: uncompressed, and as JSON if it is OTLP's protobuf.
func readAndKeepBody(r *http.Request) (string, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return "", err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	if r.Header.Get("Content-Encoding") == "gzip" {
		packed, err := gzip.NewReader(bytes.NewReader(body))
		if err != nil {
			return "", err
		}
		if body, err = io.ReadAll(packed); err != nil {
			return "", err
		}
	}
	signals := map[string]proto.Message{
		"logs": new(logs.LogsData), "metrics": new(metrics.MetricsData), "traces": new(traces.TracesData),
	}
	_, signal, _ := strings.Cut(r.URL.Path, "/v1/")
	if message := signals[signal]; message != nil && r.Header.Get("Content-Type") == "application/x-protobuf" {
		if err := proto.Unmarshal(body, message); err != nil {
			return "", err
		}
		body, err = protojson.Marshal(message)
	}
	return string(body), err
}

var bulkAction = regexp.MustCompile(`(?m)^(\{"(?:create|index)":.*)\n`)

func splitRecords(body string) (records []string) {
	for line := range strings.Lines(bulkAction.ReplaceAllString(body, "$1 ")) {
		records = append(records, splitJSON(strings.TrimSuffix(line, "\n"))...)
	}
	return records
}

// batchFields are the arrays in which the formats and presets group records.
var batchFields = []string{
	"records", "streams", "values", "resourceLogs", "scopeLogs", "logRecords", "resourceSpans", "resourceMetrics",
}

// splitJSON returns each record of a batch byte for byte, after the fields that it shares with others.
func splitJSON(text string) (records []string) {
	var elements []json.RawMessage
	if strings.HasPrefix(text, "[{") && json.Unmarshal([]byte(text), &elements) == nil {
		for _, element := range elements {
			records = append(records, string(element))
		}
		return records
	}
	var object map[string]json.RawMessage
	_ = json.Unmarshal([]byte(text), &object) // anything else is one record
	i := slices.IndexFunc(batchFields, func(name string) bool { return json.Unmarshal(object[name], &elements) == nil })
	if i < 0 {
		return []string{text}
	}
	delete(object, batchFields[i])
	shared := recordID.ReplaceAllString(fmt.Sprintf("%s %s: ", object, batchFields[i]), "KEY")
	for _, element := range elements {
		for _, record := range splitJSON(string(element)) {
			records = append(records, shared+record)
		}
	}
	return records
}

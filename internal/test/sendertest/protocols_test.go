package sendertest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
)

// protocol describes how a program sends events, according to its documentation.
type protocol struct {
	path   string
	header map[string]string
	probe  string // path to GET before sending, or empty
	// body returns the body of a request with events first to last-1.
	body func(first, last int) string
	// accepts reports whether the program treats the response as a success.
	accepts func(status int, body string) bool
}

// lines returns a body function that concatenates line(n) for each event.
func lines(line func(n int) string) func(first, last int) string {
	return func(first, last int) string {
		var b strings.Builder
		for n := first; n < last; n++ {
			b.WriteString(line(n))
		}
		return b.String()
	}
}

func success(status int, _ string) bool { return status/100 == 2 }

// now returns an event timestamp in Unix nanoseconds.
func now() int64 { return time.Now().UnixNano() }

var (
	// docs.fluentbit.io, outputs/elasticsearch
	fluentBit = protocol{
		path: "/_bulk", header: map[string]string{"Content-Type": "application/x-ndjson", "User-Agent": "Fluent-Bit"},
		body: lines(func(n int) string {
			return fmt.Sprintf("{\"create\":{\"_index\":\"logs\"}}\n{\"_msg\":\"event %d\"}\n", n)
		}),
		accepts: func(status int, body string) bool {
			return status == 200 &&
				strings.Contains(body, `"errors":false`)
		},
	}
	// vector.dev/docs/reference/configuration/sinks/elasticsearch
	vector = protocol{
		path: "/_bulk", header: map[string]string{"Content-Type": "application/x-ndjson"}, probe: "/_cluster/health",
		body: lines(func(n int) string {
			return fmt.Sprintf("{\"index\":{\"_index\":\"vector\",\"_type\":\"_doc\"}}\n{\"_msg\":\"event %d\"}\n", n)
		}),
		accepts: func(status int, body string) bool {
			return status/100 == 2 &&
				strings.Contains(body, `"errors":false`)
		},
	}
	// docs.splunk.com, "Format events for HTTP Event Collector"
	splunk = protocol{
		path: "/services/collector/event", header: map[string]string{"Authorization": "Splunk token"},
		probe: "/services/collector/health/1.0",
		body: lines(func(n int) string {
			return fmt.Sprintf(`{"time":%d,"event":"event %d"}`, time.Now().Unix(), n)
		}),
		accepts: func(status int, body string) bool { return status == 200 && strings.Contains(body, `"code":0`) },
	}
	// grafana.com/docs/loki/latest/reference/loki-http-api
	loki = protocol{
		path: "/loki/api/v1/push", header: map[string]string{"Content-Type": "application/json", "X-Scope-OrgID": "0"},
		probe: "/ready",
		body: func(first, last int) string {
			values := lines(func(n int) string { return fmt.Sprintf(`["%d","event %d"],`, now(), n) })(first, last)
			return `{"streams":[{"stream":{"job":"test"},"values":[` + strings.TrimSuffix(values, ",") + `]}]}`
		},
		accepts: func(status int, _ string) bool { return status == 204 },
	}
	// opentelemetry.io/docs/specs/otlp
	otlp = protocol{
		path: "/v1/logs", header: map[string]string{"Content-Type": "application/json"},
		body: func(first, last int) string {
			records := lines(func(n int) string {
				return fmt.Sprintf(`{"timeUnixNano":"%d","body":{"stringValue":"event %d"}},`, now(), n)
			})(first, last)
			return `{"resourceLogs":[{"scopeLogs":[{"logRecords":[` + strings.TrimSuffix(records, ",") + `]}]}]}`
		},
		accepts: success,
	}
)

// requests returns a sender that simulates s. Like the real programs, it retries each request until
// it succeeds.
func requests(s protocol) func(*testing.T, string, int) error {
	const batch = 100
	return func(t *testing.T, url string, count int) error {
		client := &http.Client{Transport: &http.Transport{}}
		defer client.CloseIdleConnections()
		if s.probe != "" {
			if err := s.do(client, http.MethodGet, url+s.probe, ""); err != nil {
				return err
			}
		}
		for first := 0; first < count; first += batch {
			body := s.body(first, min(first+batch, count))
			deadline := time.Now().Add(launch.Timeout)
			for t.Context().Err() == nil {
				err := s.do(client, http.MethodPost, url+s.path, body)
				if err == nil {
					break
				}
				if time.Now().After(deadline) {
					return fmt.Errorf("event %d was not accepted within %v: %w", first, launch.Timeout, err)
				}
				if errors.Is(err, errBadResponse) {
					return err
				}
			}
		}
		return t.Context().Err()
	}
}

// errBadResponse marks a response that the program would neither accept nor retry.
var errBadResponse = errors.New("unexpected response")

func (s *protocol) do(client *http.Client, method, url, body string) error {
	r, err := http.NewRequest(method, url, bytes.NewReader([]byte(body)))
	if err != nil {
		return err
	}
	for name, value := range s.header {
		r.Header.Set(name, value)
	}
	resp, err := client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode == http.StatusServiceUnavailable:
		return errors.New(resp.Status)
	case method == http.MethodPost && !s.accepts(resp.StatusCode, string(respBody)), resp.StatusCode/100 != 2:
		return fmt.Errorf("%w: %s %s: %s %s", errBadResponse, method, url, resp.Status, respBody)
	}
	return nil
}

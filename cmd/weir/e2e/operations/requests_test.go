//go:build linux

package operations

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
)

func TestAnOperatorSeesRequestsAndTheirTimeouts(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // or the server would not notice a canceled request
		select {
		case <-release:
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(endpoint.Close)
	dir, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
	configure := func(timeout string) {
		weirtest.WriteFile(t, file, fmt.Sprintf("drain.min_concurrency = 9\n"+
			"[sink]\ntype = 'http'\nhttp.url = %q\nhttp.timeout = %q\n", endpoint.URL, timeout))
	}
	awaitStatus := func(text string) {
		weirtest.Await(t, dir, func(weirtest.ShownStatus) bool {
			out, _ := weirtest.Run(t, dir, "status") // an error has no such text
			return strings.Contains(strings.Join(strings.Fields(out), " "), text)
		})
	}
	configure("200ms")
	_, page := weirtest.StartWithPage(t, dir, "--config", file)
	for range 20 {
		weirtest.PushText(t, dir, "record")
	}
	awaitStatus("No request has returned within 200ms (sink.http.timeout). Check whether the endpoint waits")

	configure("1h")
	if out, err := weirtest.Run(t, dir, "reload"); err != nil {
		t.Fatal(err, out)
	}
	awaitStatus("requests 9 in flight, limit 9")
	before := weirtest.SeriesOf(t, page)
	close(release)
	weirtest.AwaitEmpty(t, dir)
	after := weirtest.SeriesOf(t, page)

	if before["weir_sink_request_timeouts_total"] == 0 {
		t.Error("no timeout was counted, or the reload has reset the count")
	}
	for name, want := range map[string]float64{
		"weir_sink_requests_in_flight": 9, "weir_sink_concurrency_limit": 9, "weir_sink_timeouts_total": 0,
	} {
		if before[name] != want {
			t.Errorf("%s is %v, want %v", name, before[name], want)
		}
	}
	const count = "weir_sink_request_seconds_count"
	if timed := after[count] - before[count]; timed != 20 {
		t.Errorf("%s has risen by %v, want 20", count, timed)
	}
}

package brokerd

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/weida/broker"
)

// oneQueue is a broker whose only queue has these stats.
type oneQueue struct {
	queues
	stats broker.QueueStats
}

func (oneQueue) Paths() []string                          { return []string{"/q"} }
func (q oneQueue) Stats(string) (broker.QueueStats, bool) { return q.stats, true }

func TestOnlyAStallOfTheStoreFailsReadiness(t *testing.T) {
	for metric, c := range map[string]struct {
		stats broker.QueueStats
		ready int
	}{
		"store_failing":    {broker.QueueStats{StoreError: errors.New("the cause")}, http.StatusServiceUnavailable},
		"delivery_stalled": {broker.QueueStats{DeliveryStall: "the cause"}, http.StatusOK},
	} {
		a := &admin{broker: oneQueue{stats: c.stats}}
		a.ready.Store(true)
		for path, says := range map[string]string{
			"/readyz": "/q: the cause", "/api/v1/queues": "the cause", "/metrics": metric + `{queue="/q"} 1`,
		} {
			got := httptest.NewRecorder()
			a.routes(false).ServeHTTP(got, httptest.NewRequest(http.MethodGet, path, nil))
			if !strings.Contains(got.Body.String(), says) || path == "/readyz" && got.Code != c.ready {
				t.Errorf("%s: %s returned %d with %.300s", metric, path, got.Code, got.Body)
			}
		}
	}
}

func TestABrokerServesAndStopsAlthoughNobodyReadsItsLogOutput(t *testing.T) {
	t.Parallel() // the exit waits a second for the log output
	unread, logOutput := io.Pipe()
	defer unread.Close()
	urls, out := io.Pipe()
	address := testaddr.Reserve(t)
	cmd := newRun()
	cmd.SetOut(out)
	cmd.SetErr(logOutput)
	cmd.SetArgs([]string{
		"--data-dir", filepath.Join(t.TempDir(), "d"), "--listen", "127.0.0.1:0", "--admin", address, "--queue", "/q",
		"--anybody",
	})
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- errors.Join(cmd.ExecuteContext(ctx), out.Close()) }()
	go func() { _, _ = io.Copy(io.Discard, urls) }() // until out is closed
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	launchtest.Until(t, "readiness", func() bool {
		resp, err := client.Get("http://" + address + "/readyz")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
	stop()
	launchtest.Until(t, "the exit", func() bool { return len(ended) > 0 })
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestALossIsReportedEverywhere(t *testing.T) {
	a := &admin{broker: oneQueue{stats: broker.QueueStats{Lost: 12, UnacknowledgedLost: 9}}}
	a.ready.Store(true)
	for path, says := range map[string]string{
		"/readyz": "warning: /q: 9 messages lost", "/api/v1/queues": `"unacknowledged_lost"`,
		"/metrics": `weida_queue_unacknowledged_lost_messages{queue="/q"} 9`,
	} {
		got := httptest.NewRecorder()
		a.routes(false).ServeHTTP(got, httptest.NewRequest(http.MethodGet, path, nil))
		if !strings.Contains(got.Body.String(), says) {
			t.Errorf("%s returned %.300s", path, got.Body)
		}
	}
}

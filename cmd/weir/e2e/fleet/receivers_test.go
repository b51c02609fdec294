//go:build linux

package fleet

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

func TestAnEdgeShowsEachReceiverAndStaysGreen(t *testing.T) {
	f := newTestFleet(t)
	healthy := f.url(f.weir(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0")+f.fileSink()))
	_, address, _ := strings.Cut(healthy, "@")
	stale := "weida://sha256:" + strings.Repeat("a", 64) + "@" + address
	absent := "weida+unix://absent.sock/records"
	edge := f.weir(weirtest.Binary(t), launch.EdgeSettings(strings.Join([]string{stale, healthy, absent, healthy}, ",")))
	f.track(edge, "one")
	f.settle(edge)
	f.awaitLog(edge, "state=refused")
	f.awaitLog(edge, "state=down")

	response, err := edge.Admin().Client().Get("http://weir/metrics")
	f.must(err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	f.must(err)
	series := func(url, state string) string {
		return fmt.Sprintf("weir_receiver_state{receiver=%q,state=%q} 1", url, state)
	}
	f.run(edge, "", "status", "--check=warn")
	for output, wanted := range map[string][]string{
		f.run(edge, "", "status"):      {"weida://aaaaaaaa…@" + address, "reachable", "different key", " down "},
		f.run(edge, "", "sink", "try"): {healthy + " is reachable", stale + " is refused", absent + " is down"},
		string(metrics):                {series(healthy, "reachable"), series(stale, "refused"), series(absent, "down")},
	} {
		for _, text := range wanted {
			if !strings.Contains(output, text) {
				t.Errorf("want %q in:\n%s", text, output)
			}
		}
	}
}

func TestHealthyHubsKeepTheOrderOfEachKey(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	current := weirtest.Binary(t)
	last := launchtest.BuildRelease(t, launchtest.LastRelease, "cmd/weir")
	for name, programs := range map[string][]string{
		"current": {current, current}, "mixed": {last, last, current},
	} {
		t.Run(name, func(t *testing.T) { hubsKeepOrder(newTestFleet(t), programs) })
	}
}

func hubsKeepOrder(f *testFleet, programs []string) {
	const records, keys, order = 600, 5, "[drain]\norder_key = '{.key}'\nbatch_records = 50\n"
	var mu sync.Mutex
	var latest [keys]int
	var arrived, overtaken int
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct{ Key, N int }
		if err := json.NewDecoder(r.Body).Decode(&event); err != nil {
			f.t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		arrived++
		if event.N < latest[event.Key] {
			overtaken++
		}
		latest[event.Key] = max(latest[event.Key], event.N)
	}))
	defer endpoint.Close()
	var hubs []*launch.Node
	var urls []string
	for _, program := range programs {
		sink := fmt.Sprintf("[sink]\ntype = 'http'\n[sink.http]\nurl = %q\n", endpoint.URL)
		hub := f.weir(program, order+launch.HubSettings("127.0.0.1:0")+sink)
		f.run(hub, "", "drain", "pause") // any record at a second hub then overtakes others, or is overtaken
		hubs = append(hubs, hub)
		urls = append(urls, f.url(hub))
	}
	edge := f.weir(weirtest.Binary(f.t), order+launch.EdgeSettings(strings.Join(urls, ",")))
	var lines strings.Builder
	for n := range records {
		fmt.Fprintf(&lines, "{\"key\":%d,\"n\":%d}\n", n%keys, n)
	}
	f.run(edge, lines.String(), "push")
	f.settle(edge)
	for _, hub := range hubs {
		f.run(hub, "", "drain", "resume")
		f.settle(hub)
	}
	mu.Lock()
	defer mu.Unlock()
	if arrived != records || overtaken > 0 {
		f.t.Errorf("%d of %d records arrived, %d of them out of order", arrived, records, overtaken)
	}
}

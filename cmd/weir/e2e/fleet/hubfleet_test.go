package fleet

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/wab/record"
)

func newTestFleet(t *testing.T) *testFleet {
	t.Parallel()
	return &testFleet{t: t, dir: t.TempDir()}
}

func (f *testFleet) run(n *launch.Node, input string, args ...string) string {
	f.t.Helper()
	out, err := n.Run([]byte(input), args...)
	f.must(err)
	return out
}

func (f *testFleet) status(n *launch.Node) (st admin.Status) {
	f.t.Helper()
	f.must(n.Admin().Call(f.t.Context(), http.MethodGet, "/api/v1/status", &st))
	return st
}

func (f *testFleet) awaitLog(n *launch.Node, text string) {
	f.t.Helper()
	launchtest.Until(f.t, text, func() bool { return strings.Contains(n.Log.String(), text) })
}

// clone starts a weir on a copy of a data directory in which another has run, as in a machine image.
func (f *testFleet) clone(program, settings string) *launch.Node {
	if _, err := os.Stat(f.at("image")); err != nil {
		image, err := launch.NewWeir(weirtest.Binary(f.t), f.at("image"), "")
		f.must(err)
		defer image.Close()
		f.must(image.Start())
		f.must(image.Stop())
	}
	dir := f.at(fmt.Sprint(len(f.nodes)))
	f.must(os.Mkdir(dir, 0o700))
	weirtest.CopyPrivate(f.t, f.at("image"), dir)
	return f.weir(program, settings)
}

func TestRecordsOfARestoredEdgeReachTheFileWithItsName(t *testing.T) {
	f := newTestFleet(t)
	hub := f.weir(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0")+f.fileSink())
	edge, err := weidasink.New(weidasink.Options{URL: f.url(hub), IdentityDir: f.at("key"), ConnectTimeout: launch.Timeout})
	f.must(err)
	defer edge.Close()
	for _, payload := range []string{"old", "old", "new", "new"} {
		r := record.Record{
			Coordinate: record.Coordinate{Segment: "s", Index: 1}, Payload: []byte(payload),
			Origin: &record.Origin{Host: "till", Peer: "a lie"},
		}
		if o := edge.Deliver(t.Context(), sinks.Batch{Records: []record.Record{r}})[0]; o.Verdict != sinks.Delivered {
			t.Fatalf("%+v", o)
		}
	}
	own := f.track(hub, "own")
	f.settle(hub)
	f.wantOnce("out", map[string]string{"old": "", "new": "", "own": own})
	named := fmt.Sprintf(`"peer":%q,"host":"till"`, edge.Identity())
	if out := f.read("out"); strings.Count(out, named) != 2 || strings.Count(out, `"peer"`) != 2 {
		t.Error(out)
	}
}

func TestThreeTiersFromOneImageAreNoLoop(t *testing.T) {
	f := newTestFleet(t)
	top := f.clone(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0")+f.fileSink())
	middle := f.clone(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0")+launch.EdgeSettings(f.url(top)))
	edge := f.clone(weirtest.Binary(t), launch.EdgeSettings(f.url(middle)))
	want := map[string]string{"sale": f.track(edge, "sale")}
	f.settle(edge, middle, top)
	f.wantOnce("out", want)
}

func TestARealLoopIsRefused(t *testing.T) {
	f := newTestFleet(t)
	source := launch.HubSettings(testaddr.Reserve(t))
	first := f.weir(weirtest.Binary(t), source)
	second := f.weir(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0")+launch.EdgeSettings(f.url(first)))
	first.Close()
	otherKey := fmt.Sprintf("identity_dir = %q\n", f.at("key"))
	first = f.start(launch.NewWeir(weirtest.Binary(t), f.at("0"), source+launch.EdgeSettings(f.url(second))+otherKey))
	f.track(first, "round")
	f.awaitLog(first, "form a loop")
}

func TestAMistakeAtTheHubIsFixedAtTheHub(t *testing.T) {
	f := newTestFleet(t)
	source := launch.HubSettings(testaddr.Reserve(t))
	startHub := func(maxBytes, path string) *launch.Node {
		settings := fmt.Sprintf("max_bytes = %q\n%s[[sink]]\ntype = 'file'\npaths = [%q]\n", maxBytes, source, path)
		return f.start(launch.NewWeir(weirtest.Binary(t), f.at("hub"), settings+f.fileSink()))
	}
	hub := startHub("2MiB", "/recods")
	edge := f.weir(weirtest.Binary(t), "[socket]\nmax_payload_bytes = '4MiB'\n"+launch.EdgeSettings(f.url(hub)))
	want := map[string]string{"first": f.track(edge, "first")}
	f.awaitLog(hub, "no sink of the hub takes")
	f.must(hub.Stop())

	hub = startHub("2MiB", "/records")
	f.awaitLines(1)
	for _, payload := range []string{strings.Repeat("x", 3<<20), "after the large one"} {
		want[payload] = f.track(edge, payload)
	}
	f.awaitLines(2)
	f.awaitLog(hub, "raise the hub's wab.max_bytes")
	f.must(hub.Stop())

	startHub("32MiB", "/records")
	f.awaitLines(3)
	f.wantOnce("out", want)
}

// The endpoint answers nothing until it has a request of each edge, which a hub with one line would never send.
func TestAHubServesEdgesConcurrentlyAndEachInOrder(t *testing.T) {
	t.Parallel()
	for name, sink := range map[string]string{"request": "format = 'request'", "record": "preset = 'loki'"} {
		t.Run(name, func(t *testing.T) {
			const edges, each = 3, 100
			f := newTestFleet(t)
			var mu sync.Mutex
			next := map[string]int{}
			allArrived := make(chan struct{})
			endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				mu.Lock()
				for _, m := range regexp.MustCompile(`edge(\d)-(\d+)`).FindAllStringSubmatch(string(body), -1) {
					if m[2] != strconv.Itoa(next[m[1]]) {
						t.Errorf("got %s, want number %d", m[0], next[m[1]])
					}
					next[m[1]]++
					if len(next) == edges && next[m[1]] == 1 {
						close(allArrived)
					}
				}
				mu.Unlock()
				select {
				case <-allArrived:
				case <-r.Context().Done():
				}
				w.WriteHeader(http.StatusNoContent)
			}))
			t.Cleanup(endpoint.Close)
			const settings = "[drain]\nbatch_records = 20\n[sink]\ntype = 'http'\n[sink.http]\ncompression = 'none'\nurl = %q\n"
			hub := f.weir(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0")+fmt.Sprintf(settings, endpoint.URL)+sink)
			f.run(hub, "", "drain", "pause")
			for e := range edges {
				address := testaddr.Reserve(t)
				source := fmt.Sprintf("[drain]\nbatch_records = 2\n[source.http]\nlisten = %q\nformat = %q\n", address, name)
				edge := f.weir(weirtest.Binary(t), source+launch.EdgeSettings(f.url(hub)))
				f.run(edge, "", "drain", "pause")
				for n := range each {
					resp, err := http.Post("http://"+address+"/hook", "text/plain", strings.NewReader(fmt.Sprintf("edge%d-%d", e, n)))
					f.must(err)
					resp.Body.Close()
				}
				f.run(edge, "", "drain", "resume")
				f.settle(edge)
			}
			f.run(hub, "", "drain", "resume")
			f.settle(hub)
			mu.Lock()
			defer mu.Unlock()
			if got, _ := json.Marshal(next); string(got) != `{"0":100,"1":100,"2":100}` {
				t.Errorf("got %s", got)
			}
		})
	}
}

// Each edge sends its backlog twice, from a copy of its directory, and the hub crashes in between.
func TestEdgesAndHubsOfTheLastRelease(t *testing.T) {
	t.Parallel()
	old, current := launchtest.BuildRelease(t, launchtest.LastRelease, "cmd/weir"), weirtest.Binary(t)
	for name, c := range map[string]struct{ edge, hub, hubAfter string }{
		"old edge": {old, current, current}, "old hub": {current, old, old}, "upgrade": {old, old, current},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTestFleet(t)
			hub := f.weir(c.hub, launch.HubSettings(testaddr.Reserve(t))+f.fileSink())
			f.run(hub, "", "drain", "pause")
			settings := launch.EdgeSettings(f.url(hub))
			edge := f.weir(c.edge, settings)
			f.run(edge, "", "drain", "pause")
			want := map[string]string{"one": f.track(edge, "one"), "two": f.track(edge, "two")}
			f.must(edge.Stop())
			f.must(os.Mkdir(f.at("2"), 0o700))
			weirtest.CopyPrivate(t, f.at("1"), f.at("2"))
			f.must(edge.Start())
			f.run(edge, "", "drain", "resume")
			f.settle(edge)
			edge.Close()

			hub.Program = c.hubAfter
			f.must(hub.Crash())
			edge = f.weir(c.edge, settings)
			f.run(edge, "", "drain", "resume")
			f.run(hub, "", "drain", "resume")
			want["three"] = f.track(edge, "three")
			f.settle(edge, hub)
			f.wantOnce("out", want)
			if got := f.status(hub).Hubs[0].Edges[0].Records; got < 3 {
				t.Errorf("the edge has sent %d records, so none again", got)
			}
		})
	}
}

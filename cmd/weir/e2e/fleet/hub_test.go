package fleet

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// testFleet is the weirs and brokers of one test.
type testFleet struct {
	t     *testing.T
	dir   string
	nodes []*launch.Node
}

func (f *testFleet) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *testFleet) at(name string) string { return filepath.Join(f.dir, name) }

func (f *testFleet) read(name string) string {
	text, _ := os.ReadFile(f.at(name)) // it may not exist yet
	return string(text)
}

func (f *testFleet) start(n *launch.Node, err error) *launch.Node {
	f.t.Helper()
	f.must(err)
	f.nodes = append(f.nodes, n)
	f.t.Cleanup(func() {
		n.Close()
		if f.t.Failed() && n.Process != nil {
			f.t.Log(n.Data, n.Log)
		}
	})
	f.must(n.Start())
	return n
}

func (f *testFleet) weir(program, settings string) *launch.Node {
	f.t.Helper()
	return f.start(launch.NewWeir(program, f.at(fmt.Sprint(len(f.nodes))), settings))
}

func (f *testFleet) url(n *launch.Node) string {
	url, err := n.URL()
	f.must(err)
	return url
}

// track pushes a record, and returns its id.
func (f *testFleet) track(n *launch.Node, payload string) string {
	c := weir.New(weir.Options{Path: n.Socket()})
	defer c.Close()
	at, err := c.PushTracked(f.t.Context(), weir.Durable, []byte(payload))
	f.must(err)
	return at.ID.String()
}

func (f *testFleet) settle(weirs ...*launch.Node) {
	f.t.Helper()
	for _, n := range weirs {
		_, err := n.Run(nil, "drain", "wait", "--timeout", "10m")
		f.must(err)
	}
}

// wantOnce checks that a file sink's output has each payload once, with its id unless that is "". It returns the ids.
func (f *testFleet) wantOnce(name string, want map[string]string) map[string]string {
	f.t.Helper()
	got := map[string]string{}
	for text := range strings.Lines(f.read(name)) {
		var line struct{ ID, Payload string }
		f.must(json.Unmarshal([]byte(text), &line))
		id, wanted := want[line.Payload]
		if !wanted || got[line.Payload] != "" || id != "" && id != line.ID {
			f.t.Fatalf("unknown, twice or not with the id %q: %s", id, text)
		}
		got[line.Payload] = line.ID
	}
	if len(got) != len(want) {
		f.t.Fatalf("the file has %d of %d records", len(got), len(want))
	}
	return got
}

func (f *testFleet) fileSink() string { return fmt.Sprintf("[sink.file]\npath = %q\n", f.at("out")) }

func (f *testFleet) awaitLines(n int) {
	launchtest.Until(f.t, "the records in the file", func() bool { return strings.Count(f.read("out"), "\n") >= n })
}

// An edge sends to a hub, that to a broker, and a second hub consumes the queue.
func chainKeepsIDs(t *testing.T, edgeProgram, brokerProgram string) {
	f := &testFleet{t: t, dir: t.TempDir()}
	queue := f.url(f.start(launch.NewBroker(brokerProgram, f.at("b"), "127.0.0.1:0")))
	f.weir(weirtest.Binary(t), launch.ConsumerSettings(queue)+f.fileSink())
	middle := f.weir(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0")+launch.EdgeSettings(queue))
	edge := f.weir(edgeProgram, launch.EdgeSettings(f.url(middle)))
	want := map[string]string{"far": f.track(edge, "far"), "near": f.track(middle, "near")}
	f.awaitLines(len(want))
	f.wantOnce("out", want)
}

func TestAChainKeepsIDs(t *testing.T) {
	t.Parallel()
	chainKeepsIDs(t, weirtest.Binary(t), launchtest.Build(t, "cmd/weida"))
}

func TestAChainWithTheLastRelease(t *testing.T) {
	t.Parallel()
	edge := launchtest.BuildRelease(t, launchtest.LastRelease, "cmd/weir")
	chainKeepsIDs(t, edge, launchtest.BuildRelease(t, launchtest.LastRelease, "cmd/weida"))
}

func TestABacklogOfRequestsOutlivesItsFormat(t *testing.T) {
	t.Parallel()
	f, address := &testFleet{t: t, dir: t.TempDir()}, testaddr.Reserve(t)
	source := fmt.Sprintf("[source.http]\nlisten = %q\n", address)
	down := fmt.Sprintf("[sink]\ntype = 'http'\n[sink.http]\nformat = 'request'\nurl = 'http://%s'\n", testaddr.Reserve(t))
	before := f.start(launch.NewWeir(weirtest.Binary(t), f.at("w"), source+"format = 'request'\n"+down))
	resp, err := http.Post("http://"+address+"/in", "text/plain", strings.NewReader("the body"))
	f.must(err)
	resp.Body.Close()
	before.Close()
	f.settle(f.start(launch.NewWeir(weirtest.Binary(t), f.at("w"), source+"format = 'record'\n"+f.fileSink())))
	f.wantOnce("out", map[string]string{"the body": ""})
}

// testdata/hub has three killed programs. The hub has "one" and "two" of edge-1, and a request, which the edge
// takes for unsent. The broker has "three". acked.json has their ids.
func TestGoldenHub(t *testing.T) {
	testtier.Smoke(t)
	t.Parallel()
	f := &testFleet{t: t, dir: t.TempDir()}
	weirtest.CopyPrivate(t, "testdata/hub", f.dir)
	var want map[string]string
	f.must(json.Unmarshal([]byte(f.read("acked.json")), &want))
	dump, err := weirtest.Run(t, f.at("hub/d"), "segment", "dump")
	if err != nil || !strings.Contains(dump, `"origin":{"id":"`+want["one"]) || !strings.Contains(dump, `"peer":"edge-1"},"payload":"one"`) {
		t.Errorf("dump: %v\n%s", err, dump)
	}
	weida := launchtest.Build(t, "cmd/weida")
	key, err := exec.Command(weida, "identity", "--identity", f.at("edge/d/identity")).Output()
	f.must(err)
	f.must(os.Rename(f.at("broker/d/queues/records"), f.at("broker/d/queues/%2Frecords")))
	queue := f.url(f.start(launch.NewBroker(weida, f.at("broker"), "127.0.0.1:0")))
	const listens = "[[source]]\ntype = 'weida'\n[source.weida]\nlisten = ['127.0.0.1:0']\npeers = ['edge-1 %s', \"<i>\\u202e ca\"]\n"
	hub := f.start(launch.NewWeir(weirtest.Binary(t), f.at("hub"), fmt.Sprintf(listens, bytes.TrimSpace(key))+
		"[[source]]\ntype = 'weida'\nname = 'queue'\n"+launch.ConsumerSettings(queue)+f.fileSink()))
	f.settle(f.start(launch.NewWeir(weirtest.Binary(t), f.at("edge"), launch.EdgeSettings(f.url(hub)))))
	f.awaitLines(len(want))
	f.wantOnce("out", want)
	if st, err := hub.Admin().Status(t.Context()); err != nil || st.Shards[0].Appended > 1 {
		t.Errorf("the hub has stored resends again: %+v, %v", st, err)
	}
	status, err := hub.Run(nil, "status")
	if !regexp.MustCompile(`\n<i>\\u202e +none +0 +-\nedge-1 +connected `).MatchString(status) {
		t.Errorf("status: %v\n%s", err, status)
	}
}

func TestAHubSaysThatItCannotConsume(t *testing.T) {
	t.Parallel()
	f := &testFleet{t: t, dir: t.TempDir()}
	queue := f.url(f.start(launch.NewBroker(launchtest.Build(t, "cmd/weida"), f.at("b"), "127.0.0.1:0")))
	hub := f.weir(weirtest.Binary(t), launch.ConsumerSettings(queue+"-mistyped"))
	launchtest.Until(t, "the condition", func() bool {
		out, err := hub.Run(nil, "status", "--check=warn")
		return err != nil && strings.Contains(out, "Source weida cannot consume its queue.")
	})
}

func TestASpanIsFoundByTheIDInTheHubsFile(t *testing.T) {
	testtier.Smoke(t)
	t.Parallel()
	f, address := &testFleet{t: t, dir: t.TempDir()}, testaddr.Reserve(t)
	hub := f.weir(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0")+f.fileSink())
	edge := f.weir(weirtest.Binary(t), launch.EdgeSettings(f.url(hub))+fmt.Sprintf("[source.otlp]\nlisten = [%q]\n", address))
	const spans = `{"resourceSpans":[{"scopeSpans":[{"spans":[{"name":"a"},{"name":"b"}]}]}]}`
	resp, err := http.Post("http://"+address+"/v1/traces", "application/json", strings.NewReader(spans))
	f.must(err)
	resp.Body.Close()
	f.settle(edge, hub)
	id := regexp.MustCompile(`"id":"(sha256:\w+)`).FindAllStringSubmatch(f.read("out"), -1)[1][1]
	for _, n := range []*launch.Node{edge, hub} {
		if out, err := n.Run(nil, "where", id); err != nil || !strings.Contains(out, "shard_00/") {
			t.Errorf("%v\n%s", err, out)
		}
	}
}

// With default settings, through a hub, a queue and another hub.
func TestContainerLinesKeepTheirPodAndTime(t *testing.T) {
	t.Parallel()
	f := &testFleet{t: t, dir: t.TempDir()}
	pushed, err := os.OpenFile(f.at("bodies"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	f.must(err)
	t.Cleanup(func() { pushed.Close() })
	loki := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil {
			pushed.Write(body)
		}
		w.WriteHeader(http.StatusNoContent)
	}))
	t.Cleanup(loki.Close)
	queue := f.url(f.start(launch.NewBroker(launchtest.Build(t, "cmd/weida"), f.at("b"), "127.0.0.1:0")))
	const toLoki = "[sink]\ntype = 'http'\n[sink.http]\npreset = 'loki'\ncompression = 'none'\nurl = %q\n"
	f.weir(weirtest.Binary(t), launch.ConsumerSettings(queue)+fmt.Sprintf(toLoki, loki.URL))
	middle := f.weir(weirtest.Binary(t), launch.HubSettings("127.0.0.1:0")+launch.EdgeSettings(queue))
	log := f.at("pods/shop_web-1_6f1c2a7e-0b1d-4c58-9a3e-5d2f8b7c4e10/app/0.log")
	f.must(os.MkdirAll(filepath.Dir(log), 0o700))
	const lines = "2026-01-02T03:04:05.123Z stdout F one\n2026-01-02T03:04:06.456Z stdout F two\n"
	f.must(os.WriteFile(log, []byte(lines), 0o600))
	f.weir(weirtest.Binary(t), launch.EdgeSettings(f.url(middle))+fmt.Sprintf("[source.file]\ncontainer = true\npaths = [%q]\n", log))
	launchtest.Until(t, "both lines", func() bool {
		return strings.Contains(f.read("bodies"), `"one"`) && strings.Contains(f.read("bodies"), `"two"`)
	})
	for _, want := range []string{`"pod":"web-1"`, `"namespace":"shop"`, `["1767323045123`, `["1767323046456`} {
		if !strings.Contains(f.read("bodies"), want) {
			t.Errorf("Loki did not get %s: %s", want, f.read("bodies"))
		}
	}
}

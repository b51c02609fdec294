//go:build faults && servers && linux

package fleet

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/internal/test/relay"
	"github.com/weir-agent/weir/internal/test/seedtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

var fleetEvents = flag.Int("events", 30_000, "events that TestFleetThroughKills sends through each form")

// spanProgram exports spans with the Python SDK: PREFIX COUNT.
const spanProgram = `
import sys
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
provider = TracerProvider()
exporter = OTLPSpanExporter("http://127.0.0.1:4318/v1/traces", timeout=100)
provider.add_span_processor(BatchSpanProcessor(exporter, max_export_batch_size=10))
for n in range(int(sys.argv[2])):
    provider.get_tracer("test").start_span(f"{sys.argv[1]}-{n}").end()
provider.shutdown()
`

const fleetCollector = `
receivers: {otlp: {protocols: {http: {endpoint: "%s"}}}}
exporters: {file: {path: "%s"}}
service:
  pipelines: {traces: {receivers: [otlp], exporters: [file]}}
`

const fleetSinks = `
[[sink]]
type = "postgres"
paths = ["/records"]
[sink.postgres]
url = %q
password_file = %q
[[sink]]
type = "file"
paths = ["/records"]
[sink.file]
path = %q
[[sink]]
type = "otlp"
paths = ["/v1/traces"]
[sink.otlp]
url = "http://%s"
`

// Each edge has a network namespace, behind a link with a round trip of 40 ms that loses 1 % each way. All weirs
// are clones of one image. The form failover has two hubs behind nginx, which deliver to one table.
func TestFleetThroughKills(t *testing.T) {
	for _, form := range []string{"hub", "broker", "failover"} {
		t.Run(form, func(t *testing.T) {
			t.Parallel()
			fleetThroughKills(t, form)
		})
	}
}

func fleetThroughKills(t *testing.T, form string) {
	f, db := &testFleet{t: t, dir: t.TempDir()}, pgtest.Start(t, "")
	db.Exec("CREATE TABLE weir_records (record_id text PRIMARY KEY, payload bytea NOT NULL)")
	cache, _ := os.UserCacheDir()
	python, err := exec.LookPath(filepath.Join(cache, "weir", "senders", "bin", "python"))
	launchtest.Missing(t, err)
	address, collector := testaddr.Reserve(t), testaddr.Reserve(t)
	weirtest.WriteFile(t, f.at("collector.yaml"), fmt.Sprintf(fleetCollector, collector, f.at("spans")))
	launchtest.Start(t, exec.Command(sinktest.Program(t, "otlp-collector", "make receivers-servers"), "--config", f.at("collector.yaml")))

	source := launch.HubSettings(address)
	if form == "broker" {
		source = launch.ConsumerSettings(f.url(f.start(launch.NewBroker(launchtest.Build(t, "cmd/weida"), f.at("b"), address))))
	}
	sinks := fmt.Sprintf(fleetSinks, db.URL("weir"), pgtest.PasswordFile(t), f.at("out@HUB@"), collector)
	var hubs []*launch.Node
	front := address
	if form == "failover" {
		pair, addresses := f.hubPair("", sinks)
		hubs = pair[:]
		address = addresses[0]
		front = f.balance("nginx", addresses)
	} else {
		hubs = append(hubs, f.clone(weirtest.Binary(t), source+strings.ReplaceAll(sinks, "@HUB@", "0")))
	}
	overUDP, _, _ := strings.Cut(f.url(f.nodes[0]), ",")
	filed := func() (bytes int64) {
		for i := range hubs {
			if info, err := os.Stat(f.at(fmt.Sprint("out", i))); err == nil {
				bytes += info.Size()
			}
		}
		return bytes
	}
	var edges []*launch.Node
	var sdks []string
	for range 3 {
		host, gateway := launchtest.TwoHosts(t)
		f.must(host.Run("ip link set lo up"))
		near := gateway.ListenUDP()
		link := &relay.Link{Delay: 20 * time.Millisecond, Loss: 0.01, Seed: seedtest.Rand(t).Uint64()}
		go link.UDP(near, front)
		url := strings.Replace(overUDP, address, near.LocalAddr().String(), 1)
		edges = append(edges, f.clone(host.Program(weirtest.Binary(t)),
			launch.EdgeSettings(url)+"[source.otlp]\nlisten = ['127.0.0.1:4318']\n"))
		sdks = append(sdks, host.Program(python))
	}

	// In each round, one program dies as the round's events begin to arrive.
	victims := len(f.nodes) + 1
	rounds := victims * max(1, *fleetEvents/150_000)
	each := (*fleetEvents-1)/rounds/len(edges) + 1
	want := map[string]string{} // the id by payload, if it was tracked
	const spans = 50
	for round := range rounds {
		before := filed()
		f.must(exec.Command(sdks[round%3], "-c", spanProgram, fmt.Sprint("span-", round), fmt.Sprint(spans)).Run())
		var pushing sync.WaitGroup
		for e, edge := range edges {
			tracked := fmt.Sprintf(`{"round":%d,"edge":%d}`, round, e)
			want[tracked] = f.track(edge, tracked)
			var events []string
			for n := range each - 1 {
				events = append(events, fmt.Sprintf(`{"round":%d,"edge":%d,"n":%d}`, round, e, n))
				want[events[n]] = ""
			}
			pushing.Go(func() {
				p := weir.NewProducer(weir.ProducerOptions{Path: edge.Socket(), BatchRecords: 20, Queue: 40})
				for _, event := range events {
					p.Send(t.Context(), []byte(event), nil) // Close reports a failure
				}
				if err := p.Close(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		launchtest.Until(t, "events in the file", func() bool { return filed() > before+int64(100*each) })
		victim := round % victims
		if form == "failover" && victim < len(hubs) { // it stays silent until the other hub has all records
			f.must(hubs[victim].Signal(syscall.SIGSTOP))
			began := time.Now()
			pushing.Wait()
			f.settle(edges...)
			t.Logf("the other hub had all records after %.0f s", time.Since(began).Seconds())
		}
		if victim < len(f.nodes) {
			f.must(f.nodes[victim].Crash())
		} else {
			db.Kill()
			db.Restart()
		}
		pushing.Wait()
	}

	f.settle(edges...)
	f.must(hubs[0].Await("all events", time.Second, 10*time.Minute, func() bool {
		return strings.Count(f.read("out0")+f.read("out1"), "\n") >= len(want)
	}))
	span := regexp.MustCompile(`span-\d+-\d+"`)
	launchtest.Until(t, "all spans", func() bool {
		return len(slices.Compact(slices.Sorted(slices.Values(span.FindAllString(f.read("spans"), -1))))) == rounds*spans
	})
	f.settle(hubs...)
	weirtest.WriteFile(t, f.at("out"), union(f.read("out0"), f.read("out1")))
	inFile := f.wantOnce("out", want)
	rows := db.Stored()
	for _, row := range rows {
		if id := inFile[string(row.Payload)]; id != row.ID {
			t.Fatalf("%s has the id %s in the table, and %s in the file", row.Payload, row.ID, id)
		}
		delete(inFile, string(row.Payload))
	}
	if len(inFile) > 0 {
		t.Fatalf("the table lacks %d events", len(inFile))
	}
	t.Logf("%d events and %d spans through %d kills: lost 0, twice 0", len(rows), rounds*spans, rounds)
}

// union joins the files of two hubs. Both may have a record whose confirm was lost in a failover. A line that one file
// has twice stays twice.
func union(first, second string) string {
	inFirst := map[string]bool{}
	for line := range strings.Lines(first) {
		inFirst[line] = true
	}
	all := []byte(first)
	for line := range strings.Lines(second) {
		if !inFirst[line] {
			all = append(all, line...)
		}
		delete(inFirst, line)
	}
	return string(all)
}

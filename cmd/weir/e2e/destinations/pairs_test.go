//go:build servers

package destinations

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

var updatePairs = flag.Bool("update-pairs", false, "rewrite the table in testdata/pairs.txt")

// pairEvent is what each source sends. Its owner is a customer or a pod.
type pairEvent struct {
	text, owner string
	at          time.Time
}

// The question is for the events of cart from pairFrom to pairTo. Neither the time of storing nor that of
// arrival is in that range.
var (
	pairFrom = time.Now().UTC().Truncate(time.Second).Add(-30 * time.Minute)
	pairTo   = pairFrom.Add(10 * time.Minute)
)

func pairEvents(source string) []pairEvent {
	return []pairEvent{
		{source + "_wanted", "cart", pairFrom.Add(time.Minute)},
		{source + "_early", "cart", pairFrom.Add(-time.Minute)},
		{source + "_foreign", "till", pairFrom.Add(time.Minute)},
	}
}

var pairText = regexp.MustCompile(`[a-z]+_(wanted|early|foreign)`)

// pairRig is a weir with one sink, and all sources that the sink allows.
type pairRig struct {
	*testing.T
	weir      *launchtest.Weir
	sink      pairSink
	dir       string
	addresses map[string]string // of the sources
	db        *pgtest.Server    // has the outbox
}

// pairSource is a column of the table.
type pairSource struct {
	title, name, kind string
	settings          string // with DIR and ADDRESS
	signal            string // for OTLP
	send              func(*pairRig, pairSource, pairEvent)
}

const pairContainers = "paths = ['DIR/*/*/0.log']\ncontainer = true\n"

var pairSources = []pairSource{
	{"pushes", "socket", "", "", "", (*pairRig).push},
	{"HTTP bodies", "body", "http", "listen = 'ADDRESS'\nformat = 'lines'", "", (*pairRig).post},
	{"whole requests", "request", "http", "listen = 'ADDRESS'", "logs", (*pairRig).export},
	{"files", "lines", "file", "paths = ['DIR/*.log']", "", (*pairRig).writeLine},
	{"containers", "pods", "file", pairContainers, "", (*pairRig).writeContainerLine},
	{"OTLP logs", "logs", "otlp", "listen = ['ADDRESS']", "logs", (*pairRig).export},
	{"spans", "spans", "otlp", "listen = ['ADDRESS']", "traces", (*pairRig).export},
	{"metrics", "points", "otlp", "listen = ['ADDRESS']", "metrics", (*pairRig).export},
	{"weida", "edge", "weida", "listen = ['ADDRESS']\nanybody = true", "", (*pairRig).writeContainerLine},
}

// pairColumnSources adds the outbox, which the previous release lacks.
var pairColumnSources = append(slices.Clip(pairSources),
	pairSource{"outbox", "rows", "outbox", "done = 'delete'", "", (*pairRig).insert})

func (r *pairRig) record(e pairEvent) string {
	if r.sink.format != nil {
		return r.sink.format(e)
	}
	return pairOrder(e)
}

func pairOrder(e pairEvent) string {
	return fmt.Sprintf(`{"message":%q,"customer":%q,"at":%d}`, e.text, e.owner, e.at.UnixMilli())
}

func pairExport(signal string, e pairEvent) string {
	const resource = `[{"resource":{"attributes":[{"key":"k8s.pod.name","value":{"stringValue":%q}}]},`
	return fmt.Sprintf(map[string]string{
		"logs":   `{"resourceLogs":` + resource + `"scopeLogs":[{"logRecords":[{"body":{"stringValue":%q},"timeUnixNano":"%d"}]}]}]}`,
		"traces": `{"resourceSpans":` + resource + `"scopeSpans":[{"spans":[{"name":%q,"startTimeUnixNano":"%d"}]}]}]}`,
		"metrics": `{"resourceMetrics":` + resource +
			`"scopeMetrics":[{"metrics":[{"name":%q,"gauge":{"dataPoints":[{"timeUnixNano":"%d","asInt":"1"}]}}]}]}]}`,
	}[signal], e.owner, e.text, e.at.UnixNano())
}

func (r *pairRig) push(_ pairSource, e pairEvent) {
	cmd := r.weir.Command("push")
	cmd.Stdin = strings.NewReader(r.record(e) + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		r.Fatalf("%v: %s", err, out)
	}
}

func (r *pairRig) post(s pairSource, e pairEvent) {
	pairCall(r.T, "POST", r.addresses[s.name]+"/records", r.record(e))
}

func (r *pairRig) export(s pairSource, e pairEvent) {
	pairCall(r.T, "POST", r.addresses[s.name]+"/v1/"+s.signal, pairExport(s.signal, e))
}

func (r *pairRig) writeLine(s pairSource, e pairEvent) {
	r.write(fmt.Sprintf("%s/%s-%d.log", s.name, e.owner, e.at.Unix()), r.record(e))
}

func (r *pairRig) writeContainerLine(s pairSource, e pairEvent) {
	line := e.text
	if r.sink.format != nil {
		line = r.sink.format(e)
	}
	r.write(fmt.Sprintf("%s/shop_%s_%032x/app/0.log", s.name, e.owner, e.at.Unix()), e.at.Format(time.RFC3339)+" stdout F "+line)
}

func (r *pairRig) insert(_ pairSource, e pairEvent) {
	r.db.Exec("INSERT INTO outbox (payload) VALUES ($event$" + r.record(e) + "$event$)")
}

func (r *pairRig) write(name, line string) {
	path := filepath.Join(r.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		r.Fatal(err)
	}
	weirtest.WriteFile(r.T, path, line+"\n")
}

// section returns a source's part of the configuration.
func (r *pairRig) section(s pairSource) string {
	if s.kind == "" {
		return ""
	}
	settings := strings.NewReplacer("DIR", r.dir+"/"+s.name, "ADDRESS", r.addresses[s.name]).Replace(s.settings)
	if s.kind == "outbox" {
		settings = pairLogin(r.db.URL("weir"), pgtest.PasswordFile(r)) + settings
	}
	return fmt.Sprintf("[[source]]\nname = %q\ntype = %q\n[source.%[2]s]\n%s\n", s.name, s.kind, settings)
}

// pairCall sends JSON, and returns the answer, which must be a success.
func pairCall(t *testing.T, method, to, body string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+to, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode/100 != 2 {
		t.Fatalf("%s: %s, %v: %s", to, response.Status, err, answer)
	}
	return string(answer)
}

func startPairWeir(t *testing.T, dir, settings string) *launchtest.Weir {
	w := launchtest.NewWeir(t, dir+"/data")
	w.Args = []string{"--config", sinktest.File(t, settings)}
	w.Start()
	return w
}

// pairHubURL returns the URL of a running hub that listens at address.
func pairHubURL(hub *launchtest.Weir, address string) string {
	key := regexp.MustCompile(`weida://sha256:\w+@`)
	return key.FindString(hub.AwaitText(hub.Log, key.MatchString)) + address + "/records"
}

// allowed returns the sources with which weir starts, and the sink's row of the table.
func (r *pairRig) allowed(sink func(paths string) string) (sources []pairSource, row string) {
	row = "| " + r.sink.title + " | " + r.sink.findsBy + " |"
	for _, s := range pairColumnSources {
		r.addresses[s.name] = testaddr.Reserve(r)
		paths := ""
		if s.kind == "otlp" {
			paths = "'/v1/" + s.signal + "'"
		}
		_, err := config.Load(setting.Source{File: sinktest.File(r, r.section(s)+sink(paths))})
		cell := "yes"
		switch {
		case err != nil:
			r.Logf("%s: %v", s.title, err)
			cell = "refused"
		case s.name == "request" && r.sink.kind == "otlp":
			cell = "if OTLP"
		case r.sink.format != nil:
			cell = "if it fits"
		}
		if err == nil {
			sources = append(sources, s)
		}
		row += " " + cell + " |"
	}
	return sources, row
}

// run sends the events of all sources, and checks the server's answer.
func (r *pairRig) run() (row string) {
	settings, ask := r.sink.start(r.T)
	sink := func(paths string) string {
		return fmt.Sprintf("[sink]\ntype = %q\npaths = [%s]\ndrain.linger = '10ms'\n[sink.%[1]s]\n%[3]s\n", r.sink.kind, paths, settings)
	}
	sources, row := r.allowed(sink)
	all := sink(r.sink.paths)
	for _, s := range sources {
		all += r.section(s)
	}
	w := startPairWeir(r.T, r.dir, all)
	r.weir = w
	var want []string
	for _, s := range sources {
		for i, e := range pairEvents(s.name) {
			s.send(r, s, e)
			if i == 0 || r.sink.findsBy == byNothing || r.sink.findsBy == byField && e.owner == "cart" {
				want = append(want, e.text)
			}
		}
	}
	edge := pairSource{name: "edge", kind: "file", settings: pairContainers}
	if r.sink.format == nil {
		edge.settings += "format = 'json'"
	}
	uplink := fmt.Sprintf("[sink]\ntype = 'weida'\nweida.url = %q", pairHubURL(w, r.addresses["edge"]))
	startPairWeir(r.T, r.TempDir(), r.section(edge)+uplink)
	w.AwaitStatus("every record", func(st launch.Status) bool {
		if st.Dead.Records > st.Dead.Parked {
			r.Fatalf("there are dead letters:\n%s", w.Log)
		}
		appended := int64(0)
		for _, shard := range st.Shards {
			appended += shard.Appended
		}
		return appended >= int64(3*len(sources)) && st.Settled()
	})
	var got []string
	answer := ""
	defer func() { r.Logf("the answer is\n%s", answer) }()
	launchtest.Until(r, "a complete answer", func() bool { // some servers show what they have taken only later
		answer = ask(false)
		got = pairText.FindAllString(answer, -1)
		return len(got) >= len(want)
	})
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		r.Errorf("got %v\nwant %v", got, want)
	}
	return row
}

// TestEveryPair sends from every source to every sink, and asks the server what a user would ask: for the lines of
// one pod, or the orders of one customer, between two times. testdata/pairs.txt says which pairs must work, and
// docs/guides/routing.md lists the refusals among them. The column "found by" says what the question can select by.
// OpenSearch stands in for Elasticsearch, MariaDB for MySQL, and VictoriaLogs for Loki, Datadog and Splunk.
func TestEveryPair(t *testing.T) {
	const file = "testdata/pairs.txt"
	promised, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	table := "| sink | found by |"
	for _, s := range pairColumnSources {
		table += " " + s.title + " |"
	}
	table += "\n|---|---|" + strings.Repeat("---|", len(pairColumnSources)) + "\n"
	db := pgtest.Start(t, "fsync = off\n")
	for _, sink := range pairSinks {
		db.Exec("DROP TABLE IF EXISTS outbox, weir_leases", "CREATE TABLE outbox (id bigserial PRIMARY KEY, payload text)",
			"CREATE TABLE weir_leases (name text PRIMARY KEY, holder text NOT NULL, until timestamptz NOT NULL)")
		t.Run(sink.title, func(t *testing.T) {
			r := &pairRig{T: t, sink: sink, dir: t.TempDir(), addresses: map[string]string{}, db: db}
			row := r.run() + "\n"
			table += row
			if !*updatePairs && !bytes.Contains(promised, []byte(row)) {
				t.Errorf("%s lacks this row; if it is right, pass -update-pairs and check the manual:\n%s", file, row)
			}
		})
	}
	if *updatePairs && !t.Failed() {
		weirtest.WriteFile(t, file, table)
	}
}

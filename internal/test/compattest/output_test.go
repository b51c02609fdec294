package compattest

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
)

// output collects the facts about what real daemons and commands put out.
type output struct {
	t        *testing.T
	declared Facts // from the table documents

	mu            sync.Mutex
	json, metrics Facts
}

// Metrics and the JSON that no struct describes are taken from real runs. These also show that the
// table documents names the right structs.
func TestCompatibleOutput(t *testing.T) {
	o := &output{t: t, declared: declaredJSON(t), json: Facts{}, metrics: Facts{}}
	o.oneSink()
	o.severalSinks()
	o.broker()
	o.mu.Lock()
	defer o.mu.Unlock()
	Check(t, o.json, "json-output")
	Check(t, o.metrics, "metrics")
}

// records has a text record and a binary one, which JSON spells in different ways.
const records = "{}\n\xff\n"

// oneSink runs a weir that delivers to weir receive.
func (o *output) oneSink() {
	dir, address := o.t.TempDir(), testaddr.Reserve(o.t)
	w := launchtest.NewWeir(o.t, filepath.Join(dir, "data"), "WEIR_SINK_URL=http://"+address,
		"WEIR_SOURCE_HTTP_LISTEN="+filepath.Join(dir, "s"), "WEIR_SOURCE_HTTP_FORMAT=lines",
		"WEIR_SOURCE_HTTP_SIGNING_SCHEME=github", "WEIR_SOURCE_HTTP_SIGNING_SECRET_ENV=SECRET", "SECRET=any",
		"WEIR_WAB_SEGMENT_BYTES=1MiB")
	received := filepath.Join(dir, "received")
	receiver := launchtest.Start(o.t, w.Command("receive", "--listen", address, "--out", received))
	receiver.Await("the receiver", func() bool { return launch.Listens("tcp", address) })
	w.Start()
	o.matches("weir push --tracked", o.run(w.Command("push", "--tracked", "--json"), records))
	w.AwaitStatus("delivery", func(st launch.Status) bool { return st.Backlog == 0 })
	o.scrape("", o.get(w.Admin.Client(), "http://localhost/metrics"))
	o.record("weir /api/v1/history", o.get(w.Admin.Client(), "http://localhost/api/v1/history?since=99999999999"))
	o.record("weir receive", o.read(received))
	o.matches("weir receive /stats", o.get(http.DefaultClient, "http://"+address+"/stats"))
	for _, command := range []string{"config show", "version"} {
		o.matches(command, o.run(w.Command(append(strings.Fields(command), "--json")...), ""))
	}
}

const sinks = `[[sink]]
name = "file"
type = "file"
[sink.file]
path = "%[2]s/file"
[[sink]]
name = "raw"
type = "http"
[sink.http]
url = "%[1]s/raw"
[[sink]]
name = "json"
type = "http"
[sink.http]
url = "%[1]s/json"
format = "json"
[[sink]]
name = "ndjson"
type = "http"
[sink.http]
url = "%[1]s/ndjson"
format = "ndjson"
partial = "bulk"
bulk_action = "create"
[[sink]]
name = "picky"
type = "http"
[sink.http]
url = "%[1]s/picky"
payload = "json"
`

// severalSinks runs a weir with each sink that sends JSON, and one that makes a dead letter.
func (o *output) severalSinks() {
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // an error shows as missing fields
		sink := "http sink " + r.URL.Path[1:]
		switch r.URL.Path {
		case "/picky":
			return
		case "/json":
			o.record(sink, body)
		case "/ndjson":
			action, _, _ := bytes.Cut(body, []byte("\n"))
			o.record(sink+" action", action)
			items := strings.Repeat(`,{"create":{"status":201}}`, bytes.Count(body, []byte("\n"))/2)
			fmt.Fprintf(w, `{"errors":false,"items":[%s]}`, items[1:])
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		for name := range r.Header {
			if strings.HasPrefix(name, "Weir-") || name == "Idempotency-Key" {
				o.json.Add(sink+" "+name, "header")
			}
		}
		o.json.Add(sink+" Content-Type", "header %s", r.Header.Get("Content-Type"))
	}))
	o.t.Cleanup(endpoint.Close)
	dir := o.t.TempDir()
	config := filepath.Join(dir, "weir.toml")
	write(o.t, config, fmt.Sprintf(sinks, endpoint.URL, dir))
	w := launchtest.NewWeir(o.t, filepath.Join(dir, "data"), "WEIR_CONFIG="+config, "WEIR_WAB_SEGMENT_BYTES=1MiB")
	w.Start()
	o.run(w.Command("drain", "pause"), "")
	o.run(w.Command("push"), records)
	o.matches("weir segment", o.run(w.Command("segment", "list", "--json"), ""))
	o.matches("weir segment dump", o.run(w.Command("segment", "dump"), ""))
	o.run(w.Command("drain", "resume"), "")
	w.AwaitStatus("a dead letter", func(st launch.Status) bool { return st.Backlog == 0 && st.Dead.Records == 1 })
	o.scrape(" with several sinks", o.get(w.Admin.Client(), "http://localhost/metrics"))
	o.record("file sink", o.read(filepath.Join(dir, "file")))
	o.matches("weir status", o.run(w.Command("status", "--json"), ""))
	o.matches("weir reload", o.run(w.Command("reload", "--json"), ""))
	o.matches("weir deadletter", o.run(w.Command("deadletter", "export"), ""))
	o.matches("weir deadletter", o.run(w.Command("deadletter", "list", "--json"), ""))
	o.matches("weir /api/v1/deadletters", o.get(w.Admin.Client(), "http://localhost/api/v1/deadletters"))
}

// broker runs a broker with one message.
func (o *output) broker() {
	program, dir := launchtest.Build(o.t, "cmd/weida"), o.t.TempDir()
	weida := func(args ...string) *exec.Cmd {
		cmd := exec.Command(program, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "WEIDA_IDENTITY="+filepath.Join(dir, "identity"))
		return cmd
	}
	address := testaddr.Reserve(o.t)
	p := launchtest.Start(o.t, weida("broker", "run", "--data-dir", "data", "--queue", "/q", "--anybody", "--listen",
		"127.0.0.1:0", "--admin", address))
	urls := strings.Fields(p.AwaitText(p.Out, func(s string) bool { return strings.Count(s, "\n") == 2 }))
	o.run(weida("request", urls[0], "--data", "x"), "")
	admin := launch.Admin(filepath.Join(dir, "data", "admin.sock")).Client()
	o.scrape("", o.get(admin, "http://localhost/metrics"))
	o.matches("weida /api/v1/queues", o.get(admin, "http://localhost/api/v1/queues"))
	o.matches("weida /api/v1/messages", o.get(admin, "http://localhost/api/v1/messages?path=/q"))
	o.matches("weida message", o.run(weida("sub", urls[1], "--queue", "--count", "1", "--json"), ""))
	o.matches("weida identity", o.run(weida("identity", "--json"), ""))
}

func (o *output) run(cmd *exec.Cmd, input string) []byte {
	o.t.Helper()
	cmd.Stdin = strings.NewReader(input)
	return []byte(run(o.t, cmd))
}

func (o *output) read(path string) []byte { return []byte(read(o.t, path)) }

func (o *output) get(client *http.Client, url string) []byte {
	o.t.Helper()
	resp, err := client.Get(url)
	if err != nil {
		o.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		o.t.Fatalf("%s: %s, %v", url, resp.Status, err)
	}
	return body
}

// walk calls found with each value in a sequence of documents, and its path and JSON type. If
// found returns false, walk skips what is inside that value.
func (o *output) walk(document string, text []byte, found func(path, kind string, v any) bool) {
	var visit func(path string, v any)
	visit = func(path string, v any) {
		kind := map[string]string{
			"map[string]interface {}": "object", "[]interface {}": "array", "float64": "number",
		}[fmt.Sprintf("%T", v)]
		if v == nil || !found(strings.TrimSpace(path), cmp.Or(kind, fmt.Sprintf("%T", v)), v) {
			return
		}
		switch v := v.(type) {
		case map[string]any:
			for name, field := range v {
				visit(path+"."+name, field)
			}
		case []any:
			for _, element := range v {
				visit(path+"[]", element)
			}
		}
	}
	dec := json.NewDecoder(bytes.NewReader(text))
	for first := true; first || dec.More(); first = false {
		var v any
		if err := dec.Decode(&v); err != nil {
			o.t.Errorf("%s: %v in %.200q", document, err, text)
			return
		}
		visit(document+" ", v)
	}
}

// record adds the fields of a document to the facts.
func (o *output) record(document string, text []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.walk(document, text, func(path, kind string, v any) bool {
		o.json.Add(path, "%s", kind)
		for record := range strings.SplitSeq(strings.TrimSuffix(records, "\n"), "\n") {
			switch v {
			case record:
				o.json.Add(path, "the record as text")
			case base64.StdEncoding.EncodeToString([]byte(record)):
				o.json.Add(path, "the record in base64")
			}
		}
		return true
	})
}

// matches fails the test if a document has a field that its struct in the table documents lacks.
func (o *output) matches(document string, text []byte) {
	o.walk(document, text, func(path, kind string, _ any) bool {
		declared := strings.Join(o.declared.meanings(path), "; ")
		if !strings.Contains(strings.NewReplacer("integer", "number", "map", "object").Replace(declared), kind) {
			o.t.Errorf("%s is a %s, but %s declares it as %q", path, kind, documents[document], declared)
			return false
		}
		return !strings.HasPrefix(declared, "map")
	})
}

var (
	metricType  = regexp.MustCompile(`(?m)^# TYPE (wei\w+) (\w+)$`)
	metricLabel = regexp.MustCompile(`(\w+)="([^"]*)"`)
)

// scrape adds the facts about our own metrics in a Prometheus exposition.
func (o *output) scrape(setup string, text []byte) {
	for _, m := range metricType.FindAllStringSubmatch(string(text), -1) {
		name := m[1] + setup
		o.metrics.Add(name, "%s", m[2])
		for _, series := range regexp.MustCompile(`(?m)^`+m[1]+`(_count)?\{.*\}`).FindAllString(string(text), -1) {
			for _, label := range metricLabel.FindAllStringSubmatch(series, -1) {
				o.metrics.Add(name, "label %s", label[1])
				if !slices.Contains([]string{"shard", "sink", "queue", "version", "commit"}, label[1]) {
					o.metrics.Add(name, "label %s", label[0]) // one of a fixed set of values
				}
			}
		}
	}
}

package sendertest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/receivertest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// size is the scale of a test run.
type size struct {
	events int
	kills  int           // times weir is killed: half during ingest, half during delivery
	gap    int64         // requests between two kills
	outage time.Duration // how long the server is down
}

var (
	small = size{events: 5000, kills: 4, gap: 1, outage: 2 * time.Second}
	large = size{events: 100_000, kills: 10, gap: 8, outage: time.Minute}

	long = flag.Bool("long", false, "send 100,000 events, kill weir 10 times, and stop the server for a minute")
)

// sender is a program that sends events.
type sender struct {
	name   string
	server func(testing.TB) *server
	path   string // path of sink.http.url
	// send sends events 0 to count-1 to weir at url, and returns once all are acked. If async is
	// set, it returns without waiting.
	send  func(t *testing.T, url string, count int) error
	async bool
	// files is set if send writes log files instead. url is then their directory.
	files bool
	// otlp is the protocol of the OTLP sink, if weir runs with that and the OTLP source.
	otlp string
	// direct is the server for the run without weir, if the sender does not speak server's protocol.
	direct func(testing.TB) *server
	// needsWeir is set if the sender cannot talk to the server directly.
	needsWeir bool
	// long is set if only make sources runs it.
	long bool
}

func needLong(t *testing.T) {
	if !*long {
		t.Skip("needs more programs: make sources")
	}
}

// acked returns a ledger of the events 0 to count-1, which may have been sent more than once.
func acked(count int) *ledger.Sent {
	events := new(ledger.Sent)
	for n := range count {
		events.SendUncounted(strconv.Itoa(n))
		events.Ack(strconv.Itoa(n), "")
	}
	return events
}

// senders lists real programs, and simulations of others based on their documentation.
var senders = []sender{
	{name: "OpenTelemetry Collector", server: victoriaLogs, path: "/insert/opentelemetry", send: collector},
	{name: "OpenTelemetry Collector, gRPC to gRPC", server: grpcCollector, send: collectorOverGRPC, otlp: "grpc"},
	{name: "OpenTelemetry SDK", server: otlpCollector, send: script("otel_sdk.py")},
	{
		name: "OpenTelemetry SDK, gRPC to HTTP", server: otlpCollector, send: script("otel_sdk.py", "grpc"),
		otlp: "http/protobuf", direct: grpcCollector,
	},
	// This client refuses to talk to OpenSearch.
	{name: "Elasticsearch client", server: openSearch, send: script("es_client.py"), needsWeir: true},
	{
		name: "OpenTelemetry SDK for Go", server: otlpCollector, send: cached("otel-sdk"), otlp: "http/protobuf",
		direct: grpcCollector, long: true,
	},
	{
		name: "Elasticsearch client 9", server: victoriaLogs, path: "/insert/elasticsearch",
		send: cached("more-senders/bin/python", "es_client.py"), long: true,
	},
	{
		name: "InfluxDB client", server: influxDB, send: cached("more-senders/bin/python", "testdata/influx_client.py"),
		long: true,
	},
	{
		name: "InfluxDB client 2", server: victoriaMetrics,
		send: cached("more-senders/bin/python", "testdata/influx2_client.py"), long: true,
	},
	{name: "curl through nginx", server: victoriaLogs, send: throughNginx, long: true},
	{name: "rsyslog", server: victoriaLogs, path: "/insert/elasticsearch", send: rsyslog, async: true},
	{name: "curl", server: victoriaLogs, send: script("curl.sh")},
	{name: "simulated Fluent Bit", server: victoriaLogs, path: "/insert/elasticsearch", send: requests(fluentBit)},
	// VictoriaLogs does not answer the health checks of these two.
	{
		name: "simulated Vector", server: victoriaLogs, path: "/insert/elasticsearch", send: requests(vector),
		needsWeir: true,
	},
	{name: "requests to Splunk", server: victoriaLogs, path: "/insert/splunk", send: requests(splunk), needsWeir: true},
	{
		name: "log files with logrotate", server: victoriaLogs, path: "/insert/elasticsearch/_bulk?_msg_field=line",
		send: logFile, async: true, files: true, needsWeir: true,
	},
	{name: "requests to Loki", server: victoriaLogs, path: "/insert", send: requests(loki)},
}

// Every acked event reaches the server, despite a server outage and repeated kills of weir.
func TestNothingIsLost(t *testing.T) {
	testtier.Full(t)
	launchtest.Build(t, "cmd/weir") // before any server runs and competes for the CPU
	load := small
	if *long {
		load = large
	}
	for _, s := range senders {
		t.Run(s.name, func(t *testing.T) {
			if s.long {
				needLong(t)
			}
			t.Parallel()
			to := s.server(t)
			d, at := s.startWeir(t, "http://"+to.Address+s.path)
			s.sendThrough(t, d, at, to, load)
			if *long && !s.needsWeir {
				s.compareWithDirect(t, to, load.events)
			}
		})
	}
}

// sendThrough sends to d at the URL or directory at, while d is killed and its server is down. It
// checks that every event arrives.
func (s *sender) sendThrough(t *testing.T, d *launchtest.Weir, at string, to *server, load size) {
	const poll = 10 * time.Millisecond
	to.Stop()
	back := time.After(load.outage)
	var failed error
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		failed = s.send(t, at, load.events)
	}()
	for kill := range int64(load.kills / 2) {
		// Count from the first start: a quick sender may have sent everything before an earlier kill.
		d.AwaitProgress("request", poll, func(st launch.Status) bool {
			return !s.async && isClosed(sent) ||
				st.Shards[0].Found+st.Shards[0].Appended >= (kill+1)*load.gap
		})
		d.Kill()
		d.Start()
	}
	<-back
	to.Restart()
	for range load.kills - load.kills/2 {
		d.AwaitProgress("delivery", poll, func(st launch.Status) bool {
			return isClosed(sent) && st.Backlog == 0 || st.Shards[0].Drain.Delivered >= load.gap
		})
		d.Kill()
		d.Start()
	}
	<-sent
	if failed != nil {
		t.Fatal(failed)
	}
	if s.async {
		to.awaitEvents(t, load.events)
	}
	d.AwaitProgress("end of the backlog", poll, launch.Status.Settled)
	var arrived ledger.Arrived
	for _, n := range to.events() {
		arrived.Deliver(strconv.Itoa(n), ledger.Delivery{})
	}
	export, err := d.Command("deadletter", "export").Output()
	err = errors.Join(err, arrived.ReadDeadLetters(export, nil))
	got := ledger.Balance(acked(load.events), &arrived)
	t.Log(got)
	if err = errors.Join(err, got.Err()); err != nil {
		t.Errorf("%v\n%.20000s", err, d.Log)
	}
}

// compareWithDirect sends the same events to a new server without weir. It must store the same.
func (s *sender) compareWithDirect(t *testing.T, through *server, count int) {
	start := s.server
	if s.direct != nil {
		start = s.direct
	}
	direct := start(t)
	if err := s.send(t, "http://"+direct.Address+s.path, count); err != nil {
		t.Fatalf("without weir: %v", err)
	}
	direct.awaitEvents(t, count)
	got, want := through.contents(), direct.contents()
	t.Logf("through weir %d, direct %d", len(got), len(want))
	if !slices.Equal(got, want) {
		t.Errorf("through weir, the server has %q…; direct, %q…", got[:min(3, len(got))], want[:min(3, len(want))])
	}
}

// startWeir runs weir between the sender and the server at to. It returns the URL or directory that
// the sender should use.
func (s *sender) startWeir(t *testing.T, to string) (*launchtest.Weir, string) {
	if s.files {
		logs := t.TempDir()
		return startWeir(t, "files.toml", map[string]string{
			"/var/log/app": logs, `"https://logs.example.com/in"`: `"` + to + `"`,
			`format = "ndjson"`: "format = \"ndjson\"\npartial = \"bulk\"\nbulk_action = \"create\"",
		}), logs
	}
	listen := testaddr.Reserve(t)
	if s.otlp != "" {
		return startWeir(t, "otlp.toml", map[string]string{
			`"127.0.0.1:4317", "127.0.0.1:4318"`: `"` + listen + `"`, "https://collector.example.com:4317": to,
			`"grpc"`: `"` + s.otlp + `"`,
		}), "http://" + listen
	}
	return startWeir(t, "http.toml", map[string]string{
		"127.0.0.1:4318": listen, "https://collector.example.com:4318": to,
		"[source.http]": "[source.http]\nhosts = [\"logs.example.com\"]",
	}), "http://" + listen
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// script returns a sender that runs a script in this directory as SCRIPT URL COUNT MORE.
func script(name string, more ...string) func(*testing.T, string, int) error {
	return func(t *testing.T, url string, count int) error {
		program := "sh"
		sinktest.Program(t, "curl", "apt-get install curl")
		if strings.HasSuffix(name, ".py") {
			program = receivertest.Cached(t, "senders/bin/python")
		}
		return execute(t, program, append([]string{name, url, fmt.Sprint(count)}, more...))
	}
}

// cached returns a sender that runs an installed program as PROGRAM ARGS URL COUNT.
func cached(program string, args ...string) func(*testing.T, string, int) error {
	return func(t *testing.T, url string, count int) error {
		return execute(t, receivertest.Cached(t, program), append(args, url, fmt.Sprint(count)))
	}
}

func execute(t *testing.T, program string, args []string) error {
	if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", args[0], err, out)
	}
	return nil
}

// throughNginx sends with curl to an nginx that passes on its own host name.
func throughNginx(t *testing.T, url string, count int) error {
	program, address := sinktest.Program(t, "nginx", "make receivers-servers"), testaddr.Reserve(t)
	config := sinktest.File(t, fmt.Sprintf(`daemon off; master_process off; pid pid; events {} http { access_log off;
		client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
		server { listen %s; location / { proxy_pass %s; proxy_set_header Host logs.example.com; } } }`, address, url))
	launchtest.Start(t, exec.Command(program, "-p", t.TempDir(), "-c", config, "-e", "stderr"))
	return script("curl.sh")(t, "http://"+address, count) // it retries until nginx listens
}

// rsyslog runs rsyslog with the example's configuration on a log file.
func rsyslog(t *testing.T, url string, count int) error {
	const install = "make sources-programs"
	program := sinktest.Program(t, "rsyslogd", install)
	if modules, _ := filepath.Glob("/usr/lib/*/rsyslog/omelasticsearch.so"); len(modules) == 0 {
		sinktest.SkipMissing(t, "rsyslog-elasticsearch", install)
	}
	config, err := os.ReadFile("../../../deploy/examples/rsyslog.conf")
	if err != nil {
		return err
	}
	dir := t.TempDir()
	text := strings.NewReplacer("/var/log/app", dir, `"http://127.0.0.1" serverport="4318"`, strconv.Quote(url),
		`\"message\"`, `\"_msg\"`).Replace(string(config))
	sinktest.WriteFile(t, filepath.Join(dir, "rsyslog.conf"), "global(workDirectory=\""+dir+"\")\n"+text)
	var lines strings.Builder
	for n := range count {
		fmt.Fprintf(&lines, "event %d\n", n)
	}
	sinktest.WriteFile(t, filepath.Join(dir, "app.log"), lines.String())
	p := &sinktest.Process{
		Command: func() *exec.Cmd {
			return exec.Command(program, "-n", "-f", filepath.Join(dir, "rsyslog.conf"), "-i",
				filepath.Join(dir, "pid"))
		},
		Log: filepath.Join(dir, "log"), Ready: func() bool { return true },
	}
	p.Start(t)
	return nil
}

// collector runs an OpenTelemetry Collector with the example configuration and sends it log
// records. The Collector responds only after weir has stored them.
func collector(t *testing.T, url string, count int) error {
	return throughCollector(t, otlp, "otlphttp", url, count)
}

// collectorOverGRPC is like collector with the gRPC exporter, and with numbers as the bodies.
func collectorOverGRPC(t *testing.T, url string, count int) error {
	numbers := otlp
	numbers.body = func(first, last int) string {
		return strings.ReplaceAll(otlp.body(first, last), `"stringValue":"event `, `"intValue":"`)
	}
	return throughCollector(t, numbers, "otlp_grpc", url+"\n    tls: {insecure: true}", count)
}

func throughCollector(t *testing.T, events protocol, exporter, endpoint string, count int) error {
	program := sinktest.Program(t, "otlp-collector", "make receivers-servers")
	config, err := os.ReadFile("../../../deploy/examples/otel-collector.yaml")
	if err != nil {
		return err
	}
	dir, address := t.TempDir(), testaddr.Reserve(t)
	text := strings.NewReplacer("http://127.0.0.1:4318", endpoint, "otlphttp", exporter).Replace(string(config))
	sinktest.WriteFile(t, filepath.Join(dir, "config.yaml"), strings.ReplaceAll(text, "127.0.0.1:4319", address))
	p := &sinktest.Process{
		Command: func() *exec.Cmd { return exec.Command(program, "--config", filepath.Join(dir, "config.yaml")) },
		Log:     filepath.Join(dir, "log"), Ready: func() bool { return sinktest.Listens(address) },
	}
	p.Start(t)
	return requests(events)(t, "http://"+address, count)
}

// logFile writes a log file and has logrotate rotate it, alternately by renaming and by
// copytruncate.
func logFile(t *testing.T, dir string, count int) error {
	const parts, gap = 50, 50 * time.Millisecond // spreads the rotations across the kills
	rotate := sinktest.Program(t, "logrotate", "make sources-programs")
	path, config := filepath.Join(dir, "app.log"), filepath.Join(t.TempDir(), "logrotate.conf")
	next := time.NewTicker(gap)
	defer next.Stop()
	for part := range parts {
		how := "create"
		if part%2 == 0 {
			how = "copytruncate"
		}
		sinktest.WriteFile(t, config, fmt.Sprintf("%s {\n\trotate 100\n\t%s\n}\n", path, how))
		var lines strings.Builder
		for n := part * count / parts; n < (part+1)*count/parts; n++ {
			fmt.Fprintf(&lines, "%s event %d\n", time.Now().Format(time.DateTime), n)
		}
		log, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		if _, err := log.WriteString(lines.String()); err != nil {
			return err
		}
		if err := log.Close(); err != nil {
			return err
		}
		<-next.C
		out, err := exec.CommandContext(t.Context(), rotate, "-f", "-s", config+".state", config).CombinedOutput()
		if err != nil {
			return fmt.Errorf("logrotate: %w\n%s", err, out)
		}
	}
	return nil
}

// Package agents measures programs that carry records from a file or from OTLP requests to a receiver:
// weir, and the agents that a user would pick instead. Each keeps its buffer on disk with its safest
// setting, and is otherwise at its defaults. Where other settings are known to help a peer, it also runs tuned.
package agents

import (
	"bytes"
	"fmt"
	"os/exec"
	"strings"
)

// Agent is a program and its configurations. In those, @DIR is its directory, @FILES a pattern for the
// files, @IN its port, and @HTTP and @TCP are the receiver's ports.
type Agent struct {
	Name       string
	Command    []string // the path of the configuration is appended
	Suffix     string   // of that path
	File, OTLP string   // the configuration for each way in; empty if it has no such way
	Socket     string   // the same for pushes to @DIR/data/weir.sock
}

const weirFile = `
[source.file]
paths = ["@FILES"]
`

// Weir returns a weir binary with default settings. One from before the OTLP source takes those requests with
// the HTTP source and replays them, and its name says so.
func Weir(name, binary string) Agent {
	a := WeirWith(name, binary, `format = "ndjson"`, 1)
	a.Socket = weirBase + weirSink("[sink]", "http", "")
	settings, _ := exec.Command(binary, "config", "init").Output() // a broken binary fails when it is measured
	if !bytes.Contains(settings, []byte("source.otlp")) {
		a.Name += ", which replays requests"
		a.OTLP = weirBase + "[source.http]\nlisten = \"127.0.0.1:@IN\"\n" +
			weirSink("[sink]", "http", `format = "request"`)
	}
	return a
}

// WeirWith returns a weir that sends lines to several HTTP sinks. settings follow the sink's URL.
func WeirWith(name, binary, settings string, sinks int) Agent {
	lines := weirSink("[sink]", "http", settings)
	if sinks > 1 {
		lines = ""
		for i := range sinks {
			lines += weirSink(fmt.Sprintf("[[sink]]\nname = \"s%d\"", i), "http", settings)
		}
	}
	return Agent{
		Name: name, Command: []string{binary, "run", "--config"}, Suffix: ".toml", File: weirBase + weirFile + lines,
		OTLP: weirBase + "[source.otlp]\nlisten = [\"127.0.0.1:@IN\"]\n" + weirSink("[sink]", "otlp", uncompressed),
	}
}

const (
	weirBase = "[wab]\ndir = \"@DIR/data\"\n[admin]\nlisten = \"\"\n"
	// No agent compresses, so that the receiver costs the same for all.
	uncompressed = `compression = "none"`
)

func weirSink(head, kind, settings string) string {
	return fmt.Sprintf("%s\ntype = %q\n[sink.%s]\nurl = \"http://127.0.0.1:@HTTP\"\n%s\n", head, kind, kind, settings)
}

// Floor returns the program that calls ServeFloor.
func Floor(command ...string) Agent {
	return Agent{
		Name: "floor", Command: command, Suffix: ".json",
		File: `{"Dir": "@DIR", "Files": "@FILES", "URL": "http://127.0.0.1:@HTTP/"}`,
		OTLP: `{"Dir": "@DIR", "Listen": "127.0.0.1:@IN", "URL": "http://127.0.0.1:@HTTP/"}`,
	}
}

// Peers returns the other agents that are installed, and the names of those that are not.
func Peers() (found []Agent, missing []string) {
	for _, a := range []Agent{
		collector("Collector", ""),
		collector("Collector, 100 consumers", "num_consumers: 100"),
		collector("Collector, batches", "batch: {flush_timeout: 100ms, sizer: items, min_size: 1000}"),
		rsyslog("rsyslog", `queue.syncqueuefiles="on" queue.checkpointinterval="1"`),
		rsyslog("rsyslog, batches", `queue.syncqueuefiles="on" `+rsyslogBatches),
		rsyslog("rsyslog, no syncs", rsyslogBatches),
		fluentBit, vector,
	} {
		programs := strings.Fields(a.Command[0])
		for len(programs) > 0 {
			if path, err := exec.LookPath(programs[0]); err == nil {
				a.Command = append([]string{path}, a.Command[1:]...)
				found = append(found, a)
				break
			}
			programs = programs[1:]
		}
		if len(programs) == 0 {
			missing = append(missing, a.Name)
		}
	}
	return found, missing
}

// collector returns the OpenTelemetry Collector with further settings of its queue.
func collector(name, queue string) Agent {
	return Agent{
		Name: name, Command: []string{"otelcol-contrib collector-bench", "--config"}, Suffix: ".yaml",
		File: collectorWith("file_log", "{include: ['@FILES'], start_at: beginning, storage: file_storage}", queue),
		OTLP: collectorWith("otlp", "{protocols: {http: {endpoint: '127.0.0.1:@IN'}}}", queue),
	}
}

func collectorWith(receiver, settings, queue string) string {
	return fmt.Sprintf(`
extensions:
  file_storage: {directory: '@DIR', fsync: true}
receivers:
  %[1]s: %[2]s
exporters:
  otlp_http:
    endpoint: http://127.0.0.1:@HTTP
    compression: none
    sending_queue: {storage: file_storage, queue_size: 1000000, %[3]s}
service:
  extensions: [file_storage]
  pipelines:
    logs: {receivers: [%[1]s], exporters: [otlp_http]}
`, receiver, settings, queue)
}

const rsyslogBatches = `queue.checkpointinterval="1000" queue.dequeuebatchsize="1000" queue.maxfilesize="64m"`

// rsyslog sends over plain TCP, without acks, because Debian's build has no HTTP output.
func rsyslog(name, queue string) Agent {
	return Agent{
		Name: name, Command: []string{"rsyslogd", "-n", "-iNONE", "-f"}, Suffix: ".conf",
		File: `
global(workDirectory="@DIR")
module(load="imfile")
main_queue(queue.type="Disk" queue.filename="main" queue.size="100000000" ` + queue + `)
input(type="imfile" file="@FILES" tag="bench")
action(type="omfwd" target="127.0.0.1" port="@TCP" protocol="tcp")
`,
	}
}

var fluentBit = Agent{
	Name: "Fluent Bit", Command: []string{"fluent-bit", "-c"}, Suffix: ".yaml",
	File: fluentBitWith("name: tail, path: '@FILES', read_from_head: on, db: '@DIR/positions'",
		"name: http, format: json_lines"),
	OTLP: fluentBitWith("name: opentelemetry, listen: 127.0.0.1, port: @IN", "name: opentelemetry"),
}

func fluentBitWith(input, output string) string {
	return fmt.Sprintf(`
service: {storage.path: '@DIR/data', storage.sync: full, storage.checksum: on}
pipeline:
  inputs: [{%s, storage.type: filesystem}]
  outputs: [{%s, match: '*', host: 127.0.0.1, port: @HTTP}]
`, input, output)
}

var vector = Agent{
	Name: "Vector", Command: []string{"vector", "--config"}, Suffix: ".yaml",
	File: vectorWith("{type: file, include: ['@FILES']}", "in"),
	OTLP: vectorWith("{type: opentelemetry, grpc: {address: '127.0.0.1:0'}, http: {address: '127.0.0.1:@IN'}}",
		"in.logs"),
}

func vectorWith(source, input string) string {
	return fmt.Sprintf(`
data_dir: '@DIR'
acknowledgements: {enabled: true}
sources:
  in: %s
sinks:
  out:
    type: http
    inputs: [%s]
    uri: http://127.0.0.1:@HTTP/
    encoding: {codec: text}
    buffer: {type: disk, max_size: 4294967296}
`, source, input)
}

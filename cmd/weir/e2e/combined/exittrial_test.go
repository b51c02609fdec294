//go:build faults && linux

package combined

import (
	"bufio"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// A trial takes one binary and one configuration through the situations in which scripts ask for an exit status. Each
// situation lasts until the trial ends it, so no result depends on the machine's speed.
type trial struct {
	*sandbox
	program []string // the binary, and the parent of its config command
	admin   launch.Admin
	exits   []exit
}

// beforeTheStart is the situation of the check that decides whether a trial starts the daemon.
const beforeTheStart = "before the first start"

func exitsOf(t *testing.T, b build, c configuration) []exit {
	r := &trial{sandbox: newSandbox(t, c), program: []string{b.weir}}
	if c.isOfBroker() {
		r.program = []string{b.weida, "broker"}
	}
	if len(r.secrets) > 0 {
		r.check("with missing files")
		r.writePlaceholders("")
		r.check("with empty files")
		r.writePlaceholders("placeholder\n")
		r.check("with placeholders")
		r.writeValidSecrets()
	}
	checked := r.check(beforeTheStart)
	switch {
	case checked.status != 0:
		t.Logf("not started: %s", checked.output)
	case !c.isOfBroker():
		r.runDaemon()
	}
	return r.exits
}

func (r *trial) command(line string) *exec.Cmd {
	cmd := exec.Command(r.program[0], slices.Concat(r.program[1:], strings.Fields(line))...)
	cmd.Dir = r.dir
	cmd.Env = r.env()
	if r.admin != "" {
		// Large segments take long to fill with zeros.
		cmd.Env = append(cmd.Env, "WEIR_ADMIN_SOCKET="+string(r.admin), "WEIR_WAB_SEGMENT_BYTES=64KiB")
	}
	return cmd
}

// note runs a command, and keeps its result.
func (r *trial) note(line, situation string) exit {
	p := launchtest.Start(r.t, r.command(line))
	status := p.AwaitExit()
	result := exit{command: line + " " + situation, status: status, output: p.Log.String() + p.Out.String()}
	r.exits = append(r.exits, result)
	return result
}

// check returns the result without --strict.
func (r *trial) check(situation string) exit {
	r.note("config check --strict", situation)
	return r.note("config check", situation)
}

// monitor asks about a situation that no wait would change.
func (r *trial) monitor(situation string) {
	r.note("drain wait --strict --timeout 1ns", situation)
	r.note("status --check=warn", situation)
}

func (r *trial) post(route string) {
	must(r.t, r.admin.Call(r.t.Context(), http.MethodPost, "/api/v1/"+route, nil))
}

func (r *trial) status() (st admin.Status) {
	must(r.t, r.admin.Call(r.t.Context(), http.MethodGet, "/api/v1/status", &st))
	return st
}

func (r *trial) runDaemon() {
	r.serveSinks()
	r.admin = launch.Admin(filepath.Join(r.dir, "admin.sock"))
	daemon := launchtest.Start(r.t, r.command("run"))
	defer daemon.Kill()
	daemon.AwaitLine(daemon.Log, "push a first record")
	if r.consumesQueue() {
		daemon.Await("the hub to miss its broker", func() bool { return r.status().Hubs[0].CutOff != "" })
	}
	r.note("config check --strict", "beside the daemon")

	st := r.status()
	hasOutbox := slices.ContainsFunc(st.Sources, func(s admin.SourceState) bool { return s.Outbox != nil })
	if hasOutbox || st.Handoff != nil {
		return // Without their servers, the status depends on how soon an attempt has failed.
	}
	if r.tables["sink"] == nil && r.note("status --check", "without a chosen sink").status != 0 {
		return // It holds its records.
	}
	sinks := st.Sinks
	if slices.ContainsFunc(sinks, needsOwnServer) {
		r.monitor("without records")
	} else {
		r.sendRecord("first")
		r.note("drain wait --strict", "with a healthy endpoint")
		if st := r.note("status --check=warn", "after the delivery"); st.status != 0 {
			r.t.Logf("not green, which can hide a new condition: %s", st.output)
		}
	}

	r.post("drain/pause")
	r.sendRecord("second")
	r.monitor("with a paused backlog")

	for i := range sinks {
		r.post("drain/discard?sink=" + sinks[i].Name)
	}
	r.post("drain/resume")
	daemon.Await("the discard", func() bool { return r.status().BacklogRecords == 0 })
	r.monitor("after a discard")
}

// needsOwnServer is true of the sinks whose delivery only TestReleasesDeliverTheSame compares.
func needsOwnServer(s admin.SinkState) bool {
	return !slices.Contains([]string{"http", "otlp", "file", "discard"}, s.Type)
}

func (r *trial) consumesQueue() bool {
	return slices.ContainsFunc(r.sections("source", "weida"), func(s table) bool { return s["url"] != nil })
}

const (
	// sampleEvent has the fields that the configurations read.
	sampleEvent = `{"id":"ID","key":"a","order":"7","type":"paid","region":"eu","traceparent":"t","text":"hello"}`
	sampleLogs  = `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"hello"}}]}]}]}`
	samplePoint = "events n=1 1700000000000000000"
)

// sendRecord stores a record that the sinks can deliver.
func (r *trial) sendRecord(id string) {
	event := strings.Replace(sampleEvent, "ID", id, 1)
	if sources := r.sections("source", "otlp"); len(sources) > 0 {
		addresses := sources[0]["listen"].([]any)
		r.sendRequest(addresses[0].(string), http.Header{}, sampleLogs)
		return
	}
	if sources := r.sections("source", "http"); len(sources) > 0 && sources[0]["cert_file"] == nil {
		r.sendRequest(sources[0]["listen"].(string), r.signature(sources[0], id, event), event)
		return
	}
	for _, sink := range r.sections("sink", "http") {
		switch sink["preset"] {
		case "otlp":
			event = sampleLogs
		case "influxdb":
			event = samplePoint
		}
	}
	push := r.command("push")
	push.Stdin = strings.NewReader(event + "\n")
	if out, err := push.CombinedOutput(); err != nil {
		r.t.Fatalf("weir push: %v\n%s", err, out)
	}
}

// signature returns the headers that a source requires if it verifies requests.
func (r *trial) signature(source table, id, body string) http.Header {
	scheme, _ := source["signing_scheme"].(string)
	name, _ := source["signing_header"].(string)
	signer, err := signing.Parse(validSecret, signing.ForSource(scheme, name))
	must(r.t, err)
	header := http.Header{}
	signer.Sign(header, id, time.Now(), []byte(body))
	return header
}

// sendRequest dials by itself, because a client would dial in another goroutine, outside the network namespace.
func (r *trial) sendRequest(address string, header http.Header, body string) {
	network := "tcp"
	if filepath.IsAbs(address) {
		network = "unix"
	}
	dialer := net.Dialer{FallbackDelay: -1} // the fallback has its own goroutine too
	conn, err := dialer.Dial(network, address)
	must(r.t, err)
	defer conn.Close()
	must(r.t, conn.SetDeadline(time.Now().Add(launch.Timeout)))

	request, err := http.NewRequest(http.MethodPost, "http://localhost"+r.selectedPath(), strings.NewReader(body))
	must(r.t, err)
	request.Header = header
	request.Header.Set("Content-Type", "application/json")
	must(r.t, request.Write(conn))
	response, err := http.ReadResponse(bufio.NewReader(conn), request)
	must(r.t, err)
	defer response.Body.Close()
	if response.StatusCode/100 != 2 {
		r.t.Fatalf("the source at %s answers %s", address, response.Status)
	}
}

// selectedPath returns a path that some sink receives.
func (r *trial) selectedPath() string {
	const ofLogs = "/v1/logs"
	sinks := r.status().Sinks
	if slices.ContainsFunc(sinks, func(s admin.SinkState) bool { return s.Paths == nil || slices.Contains(s.Paths, ofLogs) }) {
		return ofLogs
	}
	return sinks[0].Paths[0]
}

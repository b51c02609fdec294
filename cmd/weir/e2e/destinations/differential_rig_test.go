//go:build servers

package destinations

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// releaseRig runs one sink with several builds in turn. Each gets a new server, and the same paths and ports.
type releaseRig struct {
	pairRig
	recorder   *recorder
	candidates []pairSource
	sources    []pairSource // the candidates that the first build allows with the sink
	saved      string       // a copy of the first build's data directory, with its backlog
	storing    facts        // of the latest run, up to the start of delivery
}

func newReleaseRig(t *testing.T, sink pairSink, candidates []pairSource) *releaseRig {
	r := &releaseRig{
		pairRig:  pairRig{T: t, sink: sink, dir: filepath.Join(t.TempDir(), "run"), addresses: map[string]string{}},
		recorder: newRecorder(t), candidates: candidates, saved: filepath.Join(t.TempDir(), "data"),
	}
	for _, s := range candidates {
		r.addresses[s.name] = testaddr.Reserve(t)
	}
	return r
}

func (r *releaseRig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// run lets program store the input and then deliver it.
func (r *releaseRig) run(name, program string) facts {
	r.must(os.RemoveAll(r.dir))
	r.must(os.Mkdir(r.dir, 0o700))
	return r.withServer(name, func(sink string, ask pairQuery) facts {
		isFirst := r.sources == nil
		if isFirst {
			r.chooseSources(program, sink)
		}
		r.store(program, sink)
		if isFirst {
			weirtest.CopyPrivate(r.T, r.dir+"/data", r.saved)
		}
		return r.deliver(program, sink, ask)
	})
}

// deliverSavedBacklog is an upgrade during an outage. It must directly follow the first run.
func (r *releaseRig) deliverSavedBacklog(program string) facts {
	r.must(os.RemoveAll(r.dir + "/data"))
	r.must(os.Rename(r.saved, r.dir+"/data"))
	return r.withServer("upgraded", func(sink string, ask pairQuery) facts { return r.deliver(program, sink, ask) })
}

var sinkURL = regexp.MustCompile(`https?://[^/?'"]+`)

// withServer calls observe in a subtest, with which the server ends.
func (r *releaseRig) withServer(name string, observe func(sink string, ask pairQuery) facts) (seen facts) {
	row := r.T
	passed := row.Run(name, func(t *testing.T) {
		r.T = t
		settings, ask := r.sink.start(t)
		if r.sink.kind == "http" || r.sink.kind == "otlp" {
			r.recorder.reset(sinkURL.FindString(settings))
			settings = sinkURL.ReplaceAllString(settings, r.recorder.URL)
			ask = r.recorder.accepted
		}
		seen = observe(settings, ask)
	})
	r.T = row
	if !passed {
		row.FailNow()
	}
	if seen == nil {
		row.SkipNow()
	}
	return seen
}

func (r *releaseRig) sinkSection(settings, paths string) string {
	drain := "[drain]\nlinger = '10ms'\n"
	if r.sink.title == "Elasticsearch" { // the first document with a field decides which later ones the server rejects
		drain += "max_in_flight = 1\n"
	}
	return drain + fmt.Sprintf("[sink]\ntype = %q\npaths = [%s]\n[sink.%[1]s]\n%[3]s\n", r.sink.kind, paths, settings)
}

func (r *releaseRig) chooseSources(program, sink string) {
	refusal := []byte{}
	for _, s := range r.candidates {
		paths := ""
		if s.kind == "otlp" {
			paths = "'/v1/" + s.signal + "'"
		}
		file := sinktest.File(r, r.section(s)+r.sinkSection(sink, paths))
		out, err := exec.Command(program, "config", "check", "--config", file).CombinedOutput()
		if err == nil {
			r.sources = append(r.sources, s)
		} else {
			refusal = out
		}
	}
	if len(r.sources) > 0 {
		return
	}
	if *releaseBefore == launchtest.LastRelease {
		r.Fatalf("the previous release refuses the configuration: %s", refusal)
	}
	r.Skipf("the configuration is newer than the release: %s", refusal)
}

func (r *releaseRig) start(program, dir, settings string) *launchtest.Weir {
	w := launchtest.NewWeir(r.T, dir, "TZ=UTC")
	w.Program = program
	w.Args = []string{"--config", sinktest.File(r, settings)}
	w.Start()
	return w
}

func (r *releaseRig) startWithSources(program, sink string) {
	settings := r.sinkSection(sink, r.sink.paths)
	for _, s := range r.sources {
		settings += r.section(s)
	}
	r.weir = r.start(program, r.dir+"/data", settings)
}

// store builds a backlog, one source after the other, so that each record has the same index in every run.
func (r *releaseRig) store(program, sink string) {
	r.storing = nil
	r.startWithSources(program, sink)
	r.must(r.weir.Admin.Call(r.Context(), http.MethodPost, "/api/v1/drain/pause", nil))
	for _, s := range r.sources {
		r.sendRealisticInput(s)
	}
	for _, s := range r.sources { // last, since the number of records is what these requests test
		r.sendRequestsWithOneKey(s)
	}
	r.storing = append(r.storing, fmt.Sprintf("exit %d: stop with a backlog", r.weir.Stop()))
}

// filler marks records that only show that the server works, which makes a rejection final.
const filler = "filler"

func (r *releaseRig) deliver(program, sink string, ask pairQuery) facts {
	r.startWithSources(program, sink)
	r.must(r.weir.Admin.Call(r.Context(), http.MethodPost, "/api/v1/drain/resume", nil))
	r.weir.AwaitStatus("each record to be delivered or finally rejected", func(st launch.Status) bool {
		if st.Backlog == 0 && st.Dead.Parked > 0 {
			r.push(pairSource{}, pairEvent{filler, "till", pairFrom})
		}
		return st.Settled()
	})
	letters := r.deadLetters()
	seen := slices.Concat(r.storing, letters)
	situation := ""
	if len(letters) > 0 {
		situation = " with dead letters"
	}
	// The strict wait would not end if a tailed line is unfinished. The first wait leaves it nothing else to wait for.
	for _, command := range []string{"drain wait", "drain wait --strict --timeout 1ns", "status --check=warn", "health"} {
		seen = append(seen, exitFact(command+situation, r.weir.Command(strings.Fields(command)...)))
	}
	arrived := strings.FieldsFunc(ask(true), func(c rune) bool { return c == '\n' })
	if len(arrived) == 0 {
		r.Fatalf("nothing has arrived\n%s", r.weir.Log)
	}
	seen = append(seen, fmt.Sprintf("exit %d: stop", r.weir.Stop()))
	return slices.DeleteFunc(append(seen, arrived...), func(fact string) bool { return strings.Contains(fact, filler) })
}

// deadLetters leaves out the reasons, whose words may improve.
func (r *releaseRig) deadLetters() (letters facts) {
	out, err := r.weir.Command("deadletter", "export").Output()
	r.must(err)
	for line := range strings.Lines(string(out)) {
		var letter struct {
			ID, State string
			Status    int
			Payload   []byte `json:"payload_base64"`
		}
		r.must(json.Unmarshal([]byte(line), &letter))
		letters = append(letters, fmt.Sprintf("dead letter %s %s %d: %q", letter.ID, letter.State, letter.Status, letter.Payload))
	}
	return letters
}

func exitFact(name string, cmd *exec.Cmd) string {
	_ = cmd.Run() // the exit code tells
	return fmt.Sprintf("exit %d: %s", cmd.ProcessState.ExitCode(), name)
}

// commandFacts returns the exit codes for usual commands and mistakes.
func commandFacts(t *testing.T, program string) (seen facts) {
	mistakes := []configuration{
		{name: "an unknown key", text: "[wab]\nshard = 2"},
		{name: "a sink without its type", text: "[sink.http]\nurl = 'http://127.0.0.1:1/'"},
		{name: "a variable in a header", text: "[sink]\ntype = 'http'\n[sink.http]\nurl = 'http://127.0.0.1:1/'\nheaders.X-Key = '${KEY}'"},
		{name: "no TOML", text: "sink: http"},
	}
	for _, c := range mistakes {
		for _, strict := range []string{"--strict=false", "--strict"} {
			check := exec.Command(program, "config", "check", strict, "--config", sinktest.File(t, c.text))
			check.Dir = t.TempDir()
			seen = append(seen, exitFact("config check "+strict+" of "+c.name, check))
		}
	}
	w := launchtest.NewWeir(t, t.TempDir()+"/data", "WEIR_CONNECT_RETRY=0")
	w.Program = program
	runAll := func(state string) {
		for _, command := range []string{
			"version", "nonsense", "config init", "config show", "health", "push", "push --name import", "push --nonsense",
			"drain wait", "status", "status --json", "status --check", "name list", "segment verify", "quarantine list",
			"deadletter list", "deadletter show 000000000000", "deadletter requeue --all", "deadletter drop --all", "reload",
		} {
			cmd := w.Command(strings.Fields(command)...)
			cmd.Dir = t.TempDir()
			cmd.Stdin = strings.NewReader("one\ntwo\n")
			seen = append(seen, exitFact(command+" while "+state, cmd))
		}
	}
	w.Start()
	runAll("running")
	w.Stop()
	runAll("stopped")
	return seen
}

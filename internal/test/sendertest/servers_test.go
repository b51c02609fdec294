package sendertest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/receivertest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// server is where the events end up.
type server struct {
	*receivertest.Receiver
	events func() []int // numbers of all stored events, including duplicates
	// documents returns all that is stored of each event, except its time. It may be nil.
	documents func() []map[string]string
}

// contents returns the distinct events in order, in as much detail as the server gives.
func (s *server) contents() (all []string) {
	if s.documents == nil {
		for _, n := range s.events() {
			all = append(all, strconv.Itoa(n))
		}
	} else {
		for _, document := range s.documents() {
			all = append(all, fmt.Sprint(document))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// awaitEvents waits until the server has count distinct events or stops receiving new ones.
func (s *server) awaitEvents(t *testing.T, count int) {
	poll := time.NewTicker(time.Second)
	defer poll.Stop()
	last, changed := 0, time.Now()
	for time.Since(changed) < launch.Timeout && t.Context().Err() == nil {
		different := map[int]bool{}
		for _, n := range s.events() {
			different[n] = true
		}
		if len(different) >= count {
			return
		}
		if len(different) != last {
			last, changed = len(different), time.Now()
		}
		<-poll.C
	}
}

func openSearch(t testing.TB) *server {
	r := receivertest.OpenSearch(t)
	return &server{Receiver: r, events: r.Stored}
}

func influxDB(t testing.TB) *server {
	r := receivertest.InfluxDB(t)
	return &server{Receiver: r, events: r.Stored}
}

func otlpCollector(t testing.TB) *server {
	r := receivertest.Collector(t)
	return &server{Receiver: r, events: r.Stored}
}

func grpcCollector(t testing.TB) *server {
	r := receivertest.GRPCCollector(t)
	if out, _ := exec.Command("otlp-collector", "components").Output(); !strings.Contains(string(out), "otlp_grpc") {
		sinktest.SkipMissing(t, "the Collector's gRPC exporter", "make receivers-servers")
	}
	return &server{Receiver: r, events: r.Stored}
}

// victoriaLogs runs VictoriaLogs, which accepts many protocols.
func victoriaLogs(t testing.TB) *server {
	return logsIn(t, receivertest.VictoriaLogs(t), sinktest.Program(t, "curl", "apt-get install curl"))
}

// victoriaLogsOn runs VictoriaLogs in a network namespace.
func victoriaLogsOn(t testing.TB, host launchtest.Host, port string) *server {
	program, dir := host.Program(sinktest.Program(t, "victoria-logs", "make sources")), t.TempDir()
	r := &receivertest.Receiver{Address: host.Address + ":" + port}
	r.Log, r.Ready = filepath.Join(dir, "log"), func() bool { return host.Run("curl -f "+r.Address+"/health") == nil }
	r.Command = func() *exec.Cmd {
		return exec.Command(program, "-storageDataPath="+filepath.Join(dir, "data"), "-httpListenAddr="+r.Address)
	}
	r.StopSignal = syscall.SIGTERM
	r.Start(t)
	return logsIn(t, r, host.Program("curl"))
}

// logsIn returns the server for r, a VictoriaLogs that the program curl can reach.
func logsIn(t testing.TB, r *receivertest.Receiver, curl string) *server {
	s := &server{Receiver: r}
	s.documents = func() []map[string]string {
		all := query[map[string]string](t, curl, s.Address, "/select/logsql/query?query=*")
		for _, document := range all {
			delete(document, "_time")
		}
		return all
	}
	s.events = func() (all []int) {
		for _, document := range s.documents() {
			_, number, _ := strings.Cut(document["_msg"], "event ")
			n, err := strconv.Atoi(cmp.Or(document["n"], number))
			if err != nil {
				t.Fatalf("%v: %v", document, err)
			}
			all = append(all, n)
		}
		return all
	}
	return s
}

// victoriaMetrics runs VictoriaMetrics, which takes the writes of InfluxDB 2.
func victoriaMetrics(t testing.TB) *server {
	program, dir := sinktest.Program(t, "victoria-metrics", "make sources"), t.TempDir()
	r := &receivertest.Receiver{Address: testaddr.Reserve(t)}
	r.Log, r.Ready = filepath.Join(dir, "log"), func() bool { return sinktest.Listens(r.Address) }
	r.Command = func() *exec.Cmd {
		return exec.Command(program, "-storageDataPath="+filepath.Join(dir, "data"), "-httpListenAddr="+r.Address)
	}
	r.Start(t)
	return &server{Receiver: r, events: func() (all []int) {
		for _, series := range query[struct{ Values []int }](t, "curl", r.Address, "/api/v1/export?match[]=orders_n") {
			all = append(all, series.Values...)
		}
		return all
	}}
}

// query makes a Victoria server flush its buffers, and returns the JSON values at path.
func query[T any](t testing.TB, curl, address, path string) (all []T) {
	get := func(path string) []byte {
		body, err := exec.Command(curl, "--fail", "--globoff", "http://"+address+path).Output()
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		return body
	}
	get("/internal/force_flush")
	for dec := json.NewDecoder(bytes.NewReader(get(path))); dec.More(); {
		var value T
		if err := dec.Decode(&value); err != nil {
			t.Fatal(err)
		}
		all = append(all, value)
	}
	return all
}

package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// twoSinks is a data directory whose sinks keep an order. The endpoint /picky has rejected the first of three versions
// of a key, and /healthy has all three.
type twoSinks struct {
	*testing.T
	url string

	mu      sync.Mutex
	healthy []string // the versions of that key, in the order of their arrival
}

func newTwoSinks(t *testing.T) *twoSinks {
	s := &twoSinks{T: t}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.url = server.URL
	t.Chdir(t.TempDir())
	t.Setenv("WEIR_CONFIG", "weir.toml")
	s.configure("a=picky", "b=healthy")
	stop := startDaemon(t)
	s.push(`{"key":"k","v":1}`, `{"key":"k","v":2}`, `{"key":"k","v":3}`)
	launchtest.Until(t, "the dead letter", func() bool {
		s.push(`{"key":"other"}`) // a record becomes a dead letter only while the endpoint accepts others
		return s.status().Sinks[0].Balance.Dead == 1
	})
	awaitIdle(t)
	stop()
	return s
}

func (s *twoSinks) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, version, isOfKey := strings.Cut(strings.TrimSuffix(string(body), "}"), `"v":`)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case r.URL.Path == "/picky" && version == "1":
		w.WriteHeader(http.StatusBadRequest)
	case r.URL.Path == "/healthy" && isOfKey:
		s.healthy = append(s.healthy, version)
	}
}

// configure takes sinks of the form NAME=PATH.
func (s *twoSinks) configure(sinks ...string) {
	text := "[admin]\nlisten = ''\n[wab]\ndir = 'data'\n[drain]\norder_key = '{.key}'\n"
	for _, sink := range sinks {
		name, path, _ := strings.Cut(sink, "=")
		text += fmt.Sprintf("[[sink]]\nname = %q\ntype = 'http'\n[sink.http]\nurl = '%s/%s'\n", name, s.url, path)
	}
	must(s.T, os.WriteFile("weir.toml", []byte(text), 0o600))
}

// run returns the standard error of a command that must succeed.
func (s *twoSinks) run(input string, args ...string) string {
	s.Helper()
	var errOut strings.Builder
	if status := Main(args, strings.NewReader(input), io.Discard, &errOut); status != 0 {
		s.Fatalf("weir %v: exit status %d: %s", args, status, &errOut)
	}
	return errOut.String()
}

func (s *twoSinks) push(records ...string) { s.run(strings.Join(records, "\n")+"\n", "push") }

func (s *twoSinks) status() (st admin.Status) {
	must(s.T, json.Unmarshal([]byte(output(s.T, "status", "--json")), &st))
	return st
}

func (s *twoSinks) wantEachVersionOnce() {
	s.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if want := []string{"1", "2", "3"}; !slices.Equal(s.healthy, want) {
		s.Errorf("the healthy endpoint has got the versions %v, want %v", s.healthy, want)
	}
}

func TestARenamedSinkContinuesAndAnswersToItsOldName(t *testing.T) {
	s := newTwoSinks(t)
	s.configure("c=picky", "d=healthy")
	if out := output(t, "config", "check"); !strings.Contains(out, "sink c is sink a under a new name") {
		t.Errorf("config check says:\n%s", out)
	}
	stop := startDaemon(t)
	st := s.status()
	if b := st.Sinks[0].Balance; b.Dead != 1 || b.Delivered < 3 || len(st.RemovedSinks) > 0 {
		t.Errorf("the balance is %+v, and the removed sinks are %v", b, st.RemovedSinks)
	}
	output(t, "drain", "pause", "--sink-name", "a")
	if st := s.status(); !st.Sinks[0].Paused || st.Sinks[1].Paused {
		t.Error("the old name has not paused the renamed sink alone")
	}
	output(t, "drain", "discard", "--yes", "--sink-name", "b")
	if out := output(t, "deadletter", "requeue", "--all", "--sink-name", "a"); out != "1 record requeued\n" {
		t.Errorf("the requeue says %q", out)
	}
	stop()
	if out := output(t, "deadletter", "list", "--json", "--sink-name", "a"); strings.Count(out, "\n") != 1 {
		t.Errorf("the old name lists:\n%s", out)
	}
	s.wantEachVersionOnce()
}

func TestTheCheckSaysThatWaitingRecordsDoNotFollowASwapOfNames(t *testing.T) {
	s := newTwoSinks(t)
	s.configure("b=picky", "a=healthy")
	if out := output(t, "config", "check"); !strings.Contains(out, "sink b gets the target that sink a had") {
		t.Errorf("config check says:\n%s", out)
	}
}

func TestASinkIsRecognizedByTheTargetOfItsLastReload(t *testing.T) {
	s := newTwoSinks(t)
	stop := startDaemon(t)
	s.configure("a=moved", "b=healthy")
	output(t, "reload")
	stop()
	for path, want := range map[string]string{"moved": "sink c is sink a under", "picky": "sink c is new"} {
		s.configure("c="+path, "b=healthy")
		if out := output(t, "config", "check"); !strings.Contains(out, want) {
			t.Errorf("with the path %s, config check says:\n%s", path, out)
		}
	}
}

func TestARequeueSaysWhatItLeavesOut(t *testing.T) {
	for _, daemonRuns := range []bool{true, false} {
		t.Run(fmt.Sprint("daemon=", daemonRuns), func(t *testing.T) {
			s := newTwoSinks(t)
			s.configure("b=healthy")
			if daemonRuns {
				startDaemon(t)
			}
			said := s.run("", "deadletter", "requeue", "--all", "--sink-name", "a")
			if !strings.Contains(said, "left out for sink b: 1 record that it has already had") {
				t.Errorf("the requeue says %q", said)
			}
			if !daemonRuns {
				startDaemon(t)
			}
			output(t, "drain", "wait", "--strict")
			s.wantEachVersionOnce()
		})
	}
}

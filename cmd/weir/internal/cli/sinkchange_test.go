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

// configure takes sinks of the form NAME=PATH, which a space and further settings may follow.
func (s *twoSinks) configure(sinks ...string) {
	text := "[admin]\nlisten = ''\n[wab]\ndir = 'data'\n[drain]\norder_key = '{.key}'\n"
	for _, sink := range sinks {
		sink, settings, _ := strings.Cut(sink, " ")
		name, path, _ := strings.Cut(sink, "=")
		text += fmt.Sprintf("[[sink]]\nname = %q\ntype = 'http'\n%s\n[sink.http]\nurl = '%s/%s'\n", name, settings, s.url,
			path)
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

// want runs a command, and checks its exit status and that its output has those parts.
func (s *twoSinks) want(status int, line string, parts ...string) {
	s.Helper()
	var out strings.Builder
	got := Main(strings.Fields(line), strings.NewReader(""), &out, &out)
	unwrapped := strings.Join(strings.Fields(out.String()), " ")
	isMissing := func(part string) bool { return !strings.Contains(unwrapped, part) }
	if got != status || slices.ContainsFunc(parts, isMissing) {
		s.Errorf("weir %s: exit status %d, want %d and %q:\n%s", line, got, status, parts, &out)
	}
}

// leaveBacklog stores two records that wait for sink a, and that sink b has.
func (s *twoSinks) leaveBacklog() {
	stop := startDaemon(s.T)
	output(s.T, "drain", "pause", "--sink-name", "a")
	s.push(`{"key":"x"}`, `{"key":"y"}`)
	launchtest.Until(s.T, "the deliveries to b", func() bool { return s.status().Sinks[1].Balance.Waiting == 0 })
	stop()
	must(s.T, os.Remove("data/paused.a"))
}

func TestARemovedSinkIsRedUntilItsRecordsAreDiscarded(t *testing.T) {
	s := newTwoSinks(t)
	s.leaveBacklog()
	s.configure("b=healthy")
	s.want(0, "config check", "sink a is removed, and 2 records will keep waiting for it", "sink a keeps 1 dead letter")
	stop := startDaemon(t)
	s.want(1, "status --check", "The removed sink a has 2 waiting records", "weir drain discard --sink-name a --yes")
	s.want(1, "drain wait", "The removed sink a has 2 waiting records")
	s.want(2, "drain discard --sink-name a", "would lose 2 waiting records and 1 dead letter")
	s.want(0, "drain discard --sink-name a --yes", "3 records discarded")
	stop()

	startDaemon(t)
	s.want(1, "status --check", "Sinks that were removed have lost 3 records")
	s.want(0, "acknowledge")
	s.want(0, "drain wait --strict")
	s.wantEachVersionOnce()
}

func TestASinkOfTheTypeDiscardEndsTheBacklogOfARemovedSink(t *testing.T) {
	s := newTwoSinks(t)
	s.leaveBacklog()
	s.configure("b=healthy")
	startDaemon(t)()
	text, err := os.ReadFile("weir.toml")
	must(t, err)
	must(t, os.WriteFile("weir.toml", append(text, "[[sink]]\nname = 'a'\ntype = 'discard'\n"...), 0o600))
	startDaemon(t)
	launchtest.Until(t, "the end of the backlog", func() bool { return s.status().BacklogRecords == 0 })
	if removed := s.status().RemovedSinks; len(removed) > 0 {
		t.Errorf("the removed sinks are %+v", removed)
	}
}

func TestTheLettersOfARemovedSinkCanBeReadAndDroppedButNotRequeued(t *testing.T) {
	for _, daemonRuns := range []bool{true, false} {
		t.Run(fmt.Sprint("daemon=", daemonRuns), func(t *testing.T) {
			s := newTwoSinks(t)
			s.configure("b=healthy")
			if daemonRuns {
				startDaemon(t)
				s.want(0, "status --check", "The removed sink a has left 1 dead letter")
			}
			s.want(1, "deadletter requeue --all --sink-name a", "sink a is removed", "give a sink that name again")
			s.want(0, "deadletter list --sink-name a", "400")
			s.want(0, "deadletter export --sink-name a", `"status":400`)
			s.want(0, "deadletter drop --all --yes --sink-name a", "1 dead letter dropped")
			s.wantEachVersionOnce()
		})
	}
}

func TestSinksThatSwapTheirNamesAreHeld(t *testing.T) {
	s := newTwoSinks(t)
	s.leaveBacklog()
	s.configure("b=picky", "a=healthy")
	s.want(0, "config check", "sink a is held", "sink b is held", "2 records will keep waiting under the name a")
	stop := startDaemon(t)
	s.want(0, "status", "Give both sinks names that neither has had")
	stop()
	s.configure("c=picky", "d=healthy")
	s.want(0, "config check", "sink c is sink a under a new name", "sink d is sink b under a new name")
}

func TestARenameNeedsTheSameDestinationAndSelection(t *testing.T) {
	const isRenamed, isNew = "sink c is sink a under a new name", "sink c is new"
	s := newTwoSinks(t)
	s.configure("c=picky source = ['socket']", "b=healthy")
	s.want(0, "config check", isNew, "it selects other sources or paths")

	s.configure("a=picky destination = 'acme'", "b=healthy")
	startDaemon(t)()
	for sink, want := range map[string]string{
		"c=moved destination = 'acme'":   isRenamed,
		"c=picky destination = 'globex'": isNew,
		"c=picky":                        isNew,
	} {
		s.configure(sink, "b=healthy")
		s.want(0, "config check", want)
	}
}

func TestTheCheckCountsWhatEachChangeDoesToTheBacklog(t *testing.T) {
	s := newTwoSinks(t)
	s.leaveBacklog()
	s.configure("a=picky source = ['http']", "b=healthy", "c=new")
	s.want(0, "config check", "sink a gives up 2 records", "sink c will also get 2 records")
	startDaemon(t)
	if discarded := s.status().Sinks[0].Balance.Causes.Discarded; discarded != 2 {
		t.Errorf("sink a counts %d records as given up", discarded)
	}
}

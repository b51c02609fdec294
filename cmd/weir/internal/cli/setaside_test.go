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

// pickyDaemon runs a daemon whose endpoint answers 400 to a request with "bad" in it, and pushes
// lines. It returns a function that lists the lines that the endpoint has accepted.
func pickyDaemon(t *testing.T, drain, format, lines string) func() []string {
	var mu sync.Mutex
	var got []string
	end := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if strings.Contains(string(body), "bad") {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		got = append(got, strings.Fields(string(body))...)
	}))
	t.Cleanup(end.Close)
	t.Chdir(t.TempDir())
	t.Setenv("WEIR_CONFIG", "weir.toml")
	must(t, os.WriteFile("weir.toml", fmt.Appendf(nil, "[admin]\nlisten = \"\"\n[wab]\nsegment_bytes = \"1MiB\"\n"+
		"[drain]\nlinger = \"0s\"\n%s\n[sink]\ntype = \"http\"\n[sink.http]\nurl = %q\nformat = %q\n", drain, end.URL, format), 0o600))
	startDaemon(t)
	pushLines(t, lines)
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(got)
	}
}

func pushLines(t *testing.T, lines string) {
	t.Helper()
	var out strings.Builder
	if Main([]string{"push"}, strings.NewReader(lines), &out, &out) != 0 {
		t.Fatalf("weir push: %s", &out)
	}
}

func status(t *testing.T) (st admin.Status) {
	t.Helper()
	must(t, json.Unmarshal([]byte(output(t, "status", "--json")), &st))
	return st
}

func TestNoRecordOvertakesUntilTheOperatorSetsItAside(t *testing.T) {
	for _, tc := range []struct{ format, bad string }{{"raw", "bad"}, {"ndjson", "bad"}, {"ndjson", "no\rline"}} {
		t.Run(tc.format+" "+tc.bad, func(t *testing.T) {
			got := pickyDaemon(t, "never_overtake = true", tc.format, "a\nb\n"+tc.bad+"\nc\nd\n")
			var st admin.Status
			launchtest.Until(t, "a record in the way", func() bool {
				st = status(t)
				return st.Shards[0].Drain.InTheWay != "" && st.Shards[0].Drain.State == "held" && st.Level != admin.Good
			})
			id := st.Shards[0].Drain.InTheWay
			if !slices.Equal(got(), []string{"a", "b"}) || st.DeadLetters.Records != 0 {
				t.Errorf("delivered %q, with %d dead letters", got(), st.DeadLetters.Records)
			}
			short := strings.TrimPrefix(id, "sha256:")[:12]
			if text := strings.Join(strings.Fields(output(t, "status")), " "); !strings.Contains(text, "weir drain set-aside "+short) {
				t.Errorf("the status does not give the command: %s", text)
			}
			var errOut strings.Builder
			if Main([]string{"drain", "set-aside", "not-an-id"}, nil, io.Discard, &errOut) != 1 ||
				!strings.Contains(errOut.String(), "weir status names") {
				t.Errorf("for another id: %s", &errOut)
			}
			output(t, "drain", "set-aside", short)
			wantOutput(t, 1, "except 1", "drain", "wait")
			if !slices.Equal(got(), []string{"a", "b", "c", "d"}) {
				t.Errorf("delivered %q", got())
			}
			wantFields(t, output(t, "deadletter", "export"), map[string]any{"id": id, "payload": tc.bad, "state": "final"})
		})
	}
}

func TestParkedRecordsAreToldFromFinalOnes(t *testing.T) {
	pickyDaemon(t, "", "raw", "bad\n")
	wantOutput(t, 1, "except 1 parked record", "drain", "wait")
	st := status(t)
	if dead := st.DeadLetters; dead.Parked != 1 || dead.Final != 0 || st.Shards[0].Drain.Final != 0 ||
		st.Answers.Delivered.Text != "1 record is parked." {
		t.Errorf("%+v, %+v", dead, st.Answers.Delivered)
	}
	if text := output(t, "deadletter", "list"); !strings.Contains(text, " parked ") {
		t.Errorf("weir deadletter list: %s", text)
	}
	launchtest.Until(t, "a final dead letter", func() bool {
		pushLines(t, "good\n")
		st = status(t)
		return st.DeadLetters.Final == 1 && st.Shards[0].Drain.Final == 1
	})
	if text := output(t, "deadletter", "list"); !strings.Contains(text, " dead ") || st.DeadLetters.Parked != 0 {
		t.Errorf("weir deadletter list: %s", text)
	}
}

func TestADeadLetterHidesNoLossFromDrainWait(t *testing.T) {
	pickyDaemon(t, "", "raw", "bad\n")
	wantOutput(t, 1, "except 1", "drain", "wait")
	output(t, "drain", "pause")
	pushLines(t, "lost\n")
	output(t, "drain", "discard", "--yes")
	wantOutput(t, 1, "records were given up", "drain", "wait")
}

package httpsink

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// chdbProgram answers each statement on its input, as lines of JSON. chdb is ClickHouse's engine without a server.
const chdbProgram = `
import json, sys
from chdb import session
engine = session.Session(sys.argv[1])
for line in sys.stdin:
    try:
        answer = engine.query(json.loads(line), "CSV").bytes().decode()
    except Exception as error:
        answer = str(error)
    print(json.dumps(answer), flush=True)
`

func startChDB(t *testing.T) (query func(string) string) {
	cmd := exec.CommandContext(t.Context(), sinktest.Installed(t, "chdb/bin/python"), "-c", chdbProgram, t.TempDir())
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	var mu sync.Mutex
	answers := json.NewDecoder(out)
	return func(statement string) (answer string) {
		mu.Lock()
		defer mu.Unlock()
		if err := errors.Join(json.NewEncoder(in).Encode(statement), answers.Decode(&answer)); err != nil {
			t.Error(err)
		}
		return answer
	}
}

// Checks what docs/sinks/presets.md says about values.
func TestValuesInACurrentClickHouse(t *testing.T) {
	query := startChDB(t)
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, r *request) {
		parameters, _ := url.ParseQuery(r.path[2:])
		var settings []string
		for name := range parameters {
			if name != "query" && name != "wait_end_of_query" {
				settings = append(settings, name+"='"+parameters.Get(name)+"'")
			}
		}
		answer := query("INSERT INTO t SETTINGS " + strings.Join(settings, ",") + " FORMAT JSONEachRow\n" + string(r.body))
		if answer != "" {
			http.Error(w, answer, http.StatusInternalServerError)
		}
	})
	s := sinktest.Open(t, New, Options{Preset: PresetClickHouse, URL: e.URL + "/?query=INSERT", IDField: "id"})
	for _, tc := range [][3]string{ // a type, a value, and what is stored or "" for a dead letter
		{"DateTime('UTC')", "1790000000000", ""},
		{"DateTime", `"soon"`, ""},
		{"UInt32", "null", "0"},
		{"UInt32 DEFAULT 7", "null", "7"},
		{"UInt32", `"x"`, ""},
		{"UInt32", "-1", ""},
		{"UInt32", "1.5", ""},
		{"UInt32", `1,"more":1`, ""},
		{"UUID", `"x"`, ""},
		{"Enum('a')", `"b"`, ""},
		{"FixedString(1)", `"ab"`, ""},
		{"Date", `"2500-01-01"`, ""},
		{"Array(Int8)", "1", ""},
		{"Int64", "9007199254740993", "9007199254740993"},
		{"UInt32", "5000000000", "705032704"},
		{"Decimal(9,1)", "1.29", "1.2"},
	} {
		query("CREATE OR REPLACE TABLE t (id String, v " + tc[0] + ") ENGINE = MergeTree ORDER BY id")
		b := sinktest.BatchOf("{}", `{"v":`+tc[1]+"}", "{}")
		out := s.Deliver(t.Context(), b)
		id := b.Records[1].ID.String()
		stored := strings.TrimSpace(query("SELECT v FROM t WHERE id = '" + id + "'"))
		neighbours := query("SELECT count(), uniqExact(id) FROM t WHERE id != '" + id + "'")
		wantNeighbours := map[sinks.Verdict]string{sinks.Delivered: "2,2\n", sinks.Reject: "0,0\n"}[out[0].Verdict]
		if stored != tc[2] || (out[1].Verdict == sinks.Reject) != (tc[2] == "") || neighbours != wantNeighbours {
			t.Errorf("%q: stored %q and the neighbours %q: %+v", tc, stored, neighbours, out[1])
		}
	}
	strict := sinktest.Open(t, New, Options{Preset: PresetClickHouse, URL: e.URL + "/?query=INSERT&input_format_null_as_default=0"})
	query("CREATE OR REPLACE TABLE t (v UInt32) ENGINE = MergeTree ORDER BY v")
	if o := strict.Deliver(t.Context(), sinktest.BatchOf(`{"v":null}`))[0]; o.Verdict != sinks.Reject {
		t.Errorf("null, although the URL forbids it: %+v", o)
	}
}

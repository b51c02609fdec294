package receivertest

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/sinks/sinktest"
)

//go:embed OpenSearch.java
var openSearchMain string

// OpenSearch runs OpenSearch. Its response has a status for each record: 400 if the record does not
// match the index mapping, 409 if it is a duplicate.
func OpenSearch(t testing.TB) *Receiver {
	t.Helper()
	jars := Cached(t, "opensearch")
	java := sinktest.Program(t, "java", "a JDK of Java 25")
	r := newReceiver(t)
	_, port, err := net.SplitHostPort(r.Address)
	if err != nil {
		t.Fatal(err)
	}
	program := r.write("OpenSearch.java", openSearchMain)
	r.Command = func() *exec.Cmd {
		return exec.Command(java, "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
			"-cp", filepath.Join(jars, "*"), program, r.dir, port)
	}
	r.Ready = func() bool { return r.responds("/_cluster/health?wait_for_status=yellow") }
	r.Record = func(n int) string { return fmt.Sprintf(`{"n":%d}`, n) }
	r.Bad = func(n int) string { return fmt.Sprintf(`{"n":"number %d"}`, n) }
	// Records are sent to an alias. Break moves the alias to an index with another mapping.
	point := func(from, to string) {
		r.request("POST", "/_aliases", fmt.Sprintf(`{"actions":[
			{"remove":{"index":%q,"alias":"records"}},
			{"add":{"index":%q,"alias":"records"}}]}`, from, to))
	}
	r.Break = func() { point("right", "wrong") }
	r.Mend = func() { point("wrong", "right") }
	r.Stored = func() []int {
		r.request("POST", "/right/_refresh", "")
		var found struct {
			Hits struct {
				Hits []struct {
					Source numbered `json:"_source"`
				}
			}
		}
		if err := json.Unmarshal([]byte(r.request("GET", "/right/_search?size=10000000", "")), &found); err != nil {
			t.Fatal(err)
		}
		var all []int
		for _, hit := range found.Hits.Hits {
			all = append(all, hit.Source.N)
		}
		return all
	}
	r.Start(t)
	const index = `{"settings":{"number_of_replicas":0,"max_result_window":10000000},` +
		`"mappings":{"dynamic":"strict","properties":{%q:{"type":"long"}}}}`
	r.request("PUT", "/right", fmt.Sprintf(index, "n"))
	r.request("PUT", "/wrong", fmt.Sprintf(index, "number"))
	r.request("PUT", "/right/_alias/records", "")
	return r
}

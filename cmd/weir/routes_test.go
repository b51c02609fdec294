//go:build linux

package main

import (
	"net/http"
	"os"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

// A number goes to another source only when no waiting record and no dead letter has it.
func TestNumbersOfSourcesAreReusedOnlyWhenFree(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"a": nil})
	s.named = namedSources
	s.start()
	s.push("n5", "bad", 1, 0)
	s.push("n5", "good", 1, 0)
	s.until("a dead letter", func(st admin.Status) bool { return st.DeadLetters.Records == 1 && st.BacklogRecords == 0 })
	s.answer("a", http.StatusServiceUnavailable)
	s.push("n4", "good", 3, 0)
	s.stop()

	s.named = []string{"n1", "n2", "n3", "new"}
	s.write()
	s.run("config check", "weir would not start", "source new needs a new route")
	s.expect(false, "run", "source new needs a new route")

	s.named = []string{"new", "n2", "n1"}
	s.sinks = map[string][]string{"a": nil, "b": {"new"}}
	s.start()
	s.push("new", "good", 3, 0)
	s.repair()
	got, err := os.ReadFile(s.path("data/routes.json"))
	const want = `{"version":1,"routes":[{"source":"socket"},{"source":"http"},{"source":"file"},{"source":"n1"},` +
		`{"source":"n2"},{"source":"new"},{"source":"n4"},{"source":"n5"}]}` + "\n"
	if err != nil || string(got) != want {
		t.Errorf("routes.json has %s, %v", got, err)
	}
	writeFile(t, s.path("data/routes.json"), `{"version":2}`)
	s.expect(false, "run", "has version 2")
	writeFile(t, s.path("data/routes.json"), want[:40])
	s.expect(false, "run", "is damaged")
}

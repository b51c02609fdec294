//go:build linux

package operations

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/testtier"
)

// Sources get and lose their numbers in the daemon, which the engine's simulation leaves out. Every acked record must
// reach its sinks, and neither the status nor weir where may call it delivered before.
func TestSourcesChangeUnderABacklog(t *testing.T) {
	testtier.Full(t)
	usedNumbers := map[string]int{
		"around the first wide number": 3,
		"up to the last number":        256 - len(sourceNames) - len(namedSources) - len(fileSources),
	}
	for name, used := range usedNumbers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, map[string][]string{"a": {"socket", "file"}, "b": {"http"}})
			s.keys = []string{strings.Repeat("5a", 32)}
			s.keyWait = "10ms" // so that records are skipped while their key is missing
			s.age(used)
			s.answer("b", http.StatusInternalServerError)
			s.start()
			for i, change := range s.changesOfSources() {
				for _, source := range slices.Concat(sourceNames, s.named, followedFiles) {
					s.push(source, "good", 5, 100)
				}
				s.push("socket", "bad", 1, 0)
				s.look()
				change()
				if i%3 == 1 {
					s.Kill()
				} else {
					s.stop()
				}
				s.start()
				s.audit()
			}
			s.repair()
		})
	}
}

func (s *site) changesOfSources() []func() {
	firstKey := s.keys[0]
	return []func(){
		func() { // new sources
			s.named = []string{"n1", "n2"}
			s.follower = map[string]string{"x.log": "f1", "y.log": "f2"}
			s.sinks = map[string][]string{"a": {"socket", "file", "n1", "f1"}, "b": {"http", "n2", "f2"}}
		},
		func() { // one is replaced, they change places, and so do their files
			s.named = []string{"n3", "n1"}
			s.follower = map[string]string{"x.log": "f2", "y.log": "f1"}
			s.sinks["b"] = []string{"http", "n3", "f2"}
			s.shards = 2
		},
		func() { // a missing key hides which numbers are in use
			s.keys = []string{strings.Repeat("6b", 32)}
			s.mayReread = true
			s.named = []string{"n4", "n1"}
			s.sinks["b"] = []string{"http", "n4", "f2"}
		},
		func() {
			s.keys = append(s.keys, firstKey)
			s.compress = true
		},
		func() { s.sinks["a"] = slices.Concat(s.sinks["a"], s.sinks["b"]) },
		func() {
			s.named = nil
			s.follower = map[string]string{"x.log": "f3", "y.log": "f3", "z.log": "f3"}
			s.sinks = map[string][]string{"a": nil, "b": {"http"}}
			s.shards = 1
		},
	}
}

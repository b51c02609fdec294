package history

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-agent/weir/wab/vfs"
)

// The samples of a release stay, also once the file has been given its version.
func TestGoldenHistoryOpensWhole(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	path := t.TempDir()
	must(os.CopyFS(path, os.DirFS("../../../../internal/test/released/testdata/5388857-history")))
	text, err := os.ReadFile(filepath.Join(path, "want.json"))
	must(err)
	var want map[string][]float64 // the API's columns, which have four digits
	must(json.Unmarshal(text, &want))
	last := time.Unix(int64(want["at"][len(want["at"])-1]), 0)
	dir, err := vfs.OpenDir(path)
	must(err)
	defer dir.Close()
	for range 2 {
		h, err := Open(dir)
		must(err)
		points := h.Since(last.Add(-Span), last)
		if len(points) != len(want["at"]) {
			t.Fatalf("%d samples, want %d", len(points), len(want["at"]))
		}
		for i, p := range points {
			for v, name := range Values {
				if got, want := float64(p.Sample[v]), want[name][i]; math.Abs(got-want) > want/1000 {
					t.Errorf("sample %d: %s is %v, want %v", i, name, got, want)
				}
			}
		}
		must(h.Add(last.Add(Step), Sample{}))
		must(h.Close())
	}
}

package durability

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// Both segment verify and the daemon detect a flipped byte. Only the affected record is lost, and
// it is reported and can be salvaged.
func TestDamageIsFoundShownAndSalvaged(t *testing.T) {
	testtier.Smoke(t)
	dir := filepath.Join(t.TempDir(), "data")
	p := weirtest.Start(t, dir)
	if out, err := weirtest.Run(t, dir, "drain", "pause"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, text := range []string{"before the damage", "HIT by the damage", "after the damage"} {
		weirtest.PushText(t, dir, text)
	}
	if code := p.Stop(); code != 0 {
		t.Fatalf("exit status %d\n%s", code, p.Log)
	}
	if out, err := weirtest.Run(t, dir, "segment", "verify"); err != nil ||
		!strings.Contains(out, "3 records verified, 0 faults") {
		t.Fatalf("verify of an intact directory: %v\n%s", err, out)
	}
	segments, err := filepath.Glob(filepath.Join(dir, "shard_00", "seg_*"))
	if err != nil || len(segments) != 1 {
		t.Fatalf("segments %q, %v", segments, err)
	}
	flip(t, segments[0], "HIT by")
	out, err := weirtest.Run(t, dir, "segment", "verify")
	if err == nil || !strings.Contains(out, "damage at offset") ||
		!strings.Contains(out, "2 records verified, 1 faults") {
		t.Errorf("verify of a damaged directory: %v\n%s", err, out)
	}

	weirtest.Start(t, dir)
	if out, err := weirtest.Run(t, dir, "drain", "resume"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 })
	seen := weirtest.Delivered(t, dir).Counts()
	if seen["before the damage"] != 1 || seen["after the damage"] != 1 || len(seen) != 2 {
		t.Errorf("delivered %v", seen)
	}
	if st := weirtest.StatusOf(t, dir); len(st.Warnings) != 1 || !strings.Contains(st.Warnings[0], "weir quarantine list") {
		t.Errorf("warnings %q", st.Warnings)
	}
	out, err = weirtest.Run(t, dir, "quarantine", "list", "--json")
	var report struct {
		Name string `json:"name"`
		Lost int64  `json:"lost"`
	}
	if err != nil || json.Unmarshal([]byte(out), &report) != nil || report.Lost != 1 {
		t.Fatalf("quarantine list: %v\n%s", err, out)
	}
	for _, verb := range []string{"show", "salvage"} {
		if out, err := weirtest.Run(t, dir, "quarantine", verb, report.Name); err != nil || verb == "salvage" &&
			!strings.Contains(out, " by the damage") {
			t.Errorf("quarantine %s: %v\n%s", verb, err, out)
		}
	}
	weirtest.PushText(t, dir, "and on")
	if out, err := weirtest.Run(t, dir, "segment", "dump"); err == nil && !strings.Contains(out, "and on") {
		t.Errorf("dump beside the daemon: %v\n%s", err, out)
	}
}

// flip corrupts the first byte of text in a file.
func flip(t *testing.T, path, text string) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := strings.Index(string(content), text)
	if at < 0 {
		t.Fatalf("%q is not in %s", text, path)
	}
	content[at] ^= 1
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

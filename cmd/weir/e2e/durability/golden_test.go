package durability

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/wab"
)

// regolden regenerates testdata/golden/<version>. Never regenerate a released version.
var regolden = flag.String("regolden", "", "regenerate the golden directory for this format version")

const goldenDir = "testdata/golden"

// goldenRecord is a line of records.jsonl, which lists the expected contents of a golden directory.
type goldenRecord struct {
	ID      string `json:"id"`
	Payload string `json:"payload"`
	Dead    bool   `json:"dead,omitempty"` // it is a dead letter
}

// weir starts on a directory of every format version, delivers its records under their acked ids,
// and keeps its dead letters.
func TestGoldenFolders(t *testing.T) {
	if *regolden != "" {
		makeGolden(t, filepath.Join(goldenDir, *regolden))
	}
	folders, err := os.ReadDir(goldenDir)
	if err != nil || len(folders) == 0 {
		t.Fatalf("%d directorys, %v", len(folders), err)
	}
	for _, folder := range folders {
		t.Run(folder.Name(), func(t *testing.T) {
			from, dir := filepath.Join(goldenDir, folder.Name()), filepath.Join(t.TempDir(), "data")
			weirtest.CopyPrivate(t, filepath.Join(from, "data"), dir)
			want := readGolden(t, from)
			if out, err := weirtest.Run(t, dir, "segment", "verify"); err != nil {
				t.Fatalf("verify: %v\n%s", err, out)
			}
			p := weirtest.Start(t, dir, "--sink", "file") // the backlog is an HTTP sink's
			weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 })
			letters, dead := map[string]bool{}, 0
			out, err := weirtest.Run(t, dir, "deadletter", "export")
			if err != nil {
				t.Fatalf("export: %v\n%s", err, out)
			}
			got := deliveredIDs(t, dir)
			for _, r := range want {
				if r.Dead {
					dead++
					letters[r.ID] = strings.Contains(out, r.ID)
					continue
				}
				if got[r.ID] != r.Payload {
					t.Errorf("%s was delivered as %q, want %q", r.ID, got[r.ID], r.Payload)
				}
			}
			if dead == 0 || len(got) != len(want)-dead {
				t.Errorf("%d delivered and %d dead of %d", len(got), dead, len(want))
			}
			for id, there := range letters {
				if !there {
					t.Errorf("the dead letter %s is gone", id)
				}
			}
			if out, err := weirtest.Run(t, dir, "deadletter", "requeue", "--all"); err != nil {
				t.Errorf("requeue: %v\n%s", err, out)
			}
			weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Dead.Records == 0 })
			weirtest.PushText(t, dir, "written by this version")
			weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 })
			if got := deliveredIDs(t, dir); len(got) != len(want)+1 {
				t.Errorf("%d records in the end, want %d", len(got), len(want)+1)
			}
			if code := p.Stop(); code != 0 {
				t.Errorf("exit status %d\n%s", code, p.Log)
			}
		})
	}
}

// One producer's progress is only in a file, and the other's only in the active segment.
func TestGoldenProgress(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	weirtest.CopyPrivate(t, filepath.Join(goldenDir, "v3", "data"), dir)
	sealed, _ := filepath.Glob(filepath.Join(dir, "shard_00", "*.sealed"))
	for _, name := range sealed {
		os.Remove(name)
	}
	log, err := wab.Open(dir, wab.Options{WriterIdleTime: 100 * 365 * 24 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	for _, name := range []string{"round 0", "round 1"} {
		if last, err := log.Shards()[0].LastNumber(wab.NewWriter("user 0", name), 0); last != 10 {
			t.Errorf("%s: %d, %v", name, last, err)
		}
	}
}

func readGolden(t *testing.T, folder string) (want []goldenRecord) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(folder, "records.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(content) {
		var r goldenRecord
		if err := json.Unmarshal(line, &r); err != nil {
			t.Fatal(err)
		}
		want = append(want, r)
	}
	return want
}

func deliveredIDs(t *testing.T, dir string) map[string]string {
	t.Helper()
	f, err := os.Open(filepath.Join(dir, "delivered.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	got := map[string]string{}
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var r goldenRecord
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			t.Fatal(err)
		}
		got[r.ID] = r.Payload
	}
	return got
}

// makeGolden creates the data directory of a killed daemon, with one delivered record, one dead
// letter, and a backlog in a sealed and an active segment. Groups are compressed, as from version
// 2, and numbered, as from version 3.
func makeGolden(t *testing.T, folder string) {
	end := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); bytes.Contains(body, []byte("refused")) {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer end.Close()
	dir := filepath.Join(t.TempDir(), "data")
	t.Setenv("WEIR_WAB_SEGMENT_BYTES", "64KiB")
	t.Setenv("WEIR_WAB_COMPRESSION", "zstd")
	p := weirtest.Start(t, dir, "--sink", "http", "--sink-url", end.URL)
	weirtest.PushText(t, dir, "delivered before")
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 })
	weirtest.PushText(t, dir, "refused")
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { // it is final once others were accepted
		weirtest.PushText(t, dir, "delivered before")
		return s.Dead.Records == 1 && s.Dead.Parked == 0
	})
	if out, err := weirtest.Run(t, dir, "segment", "seal"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 && len(s.Shards[0].Segments) == 1 })
	if out, err := weirtest.Run(t, dir, "drain", "pause"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for round := range 2 {
		// A batch is one group.
		producer := weir.NewProducer(weir.ProducerOptions{Path: filepath.Join(dir, "weir.sock"), Linger: time.Hour})
		_, err := producer.Resume(t.Context(), fmt.Sprint("round ", round), 0)
		for i := range 10 {
			record := fmt.Appendf(nil, "round %d, record %d %s", round, i, strings.Repeat("x", i*137))
			err = errors.Join(err, producer.Send(t.Context(), record, func(weir.Outcome) {}))
		}
		if err := errors.Join(err, producer.Close(t.Context())); err != nil {
			t.Fatal(err)
		}
		if round == 0 {
			if out, err := weirtest.Run(t, dir, "segment", "seal"); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Shards[0].Segments[0].State == "sealed" })
		}
	}
	dump, err := weirtest.Run(t, dir, "segment", "dump")
	if err != nil {
		t.Fatalf("%v\n%s", err, dump)
	}
	letters, err := weirtest.Run(t, dir, "deadletter", "export")
	if err != nil {
		t.Fatalf("%v\n%s", err, letters)
	}
	p.Kill()
	if err := os.RemoveAll(folder); err != nil {
		t.Fatal(err)
	}
	sockets, err := filepath.Glob(filepath.Join(dir, "*.sock*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range append(sockets, filepath.Join(dir, "paused.default")) {
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	weirtest.CopyPrivate(t, dir, filepath.Join(folder, "data"))
	var lines bytes.Buffer
	enc := json.NewEncoder(&lines)
	for line := range strings.Lines(letters + dump) {
		var r goldenRecord
		if !strings.HasPrefix(line, "{") { // the export's summary
			continue
		}
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatalf("%v\n%s", err, line)
		}
		r.Dead = r.Payload == "refused"
		if err := enc.Encode(r); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(folder, "records.jsonl"), lines.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
}

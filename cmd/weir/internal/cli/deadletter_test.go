package cli

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// dataDirWithLetter returns a data directory with one dead letter, and that letter's id.
func dataDirWithLetter(t *testing.T, payload string) (data, id string) {
	t.Helper()
	data = t.TempDir()
	path := filepath.Join(data, "deadletter")
	if err := errors.Join(os.Chmod(data, 0o700), os.Mkdir(path, 0o700)); err != nil {
		t.Fatal(err)
	}
	dir, err := vfs.OpenDir(path)
	if err != nil {
		t.Fatal(err)
	}
	store, err := deadletter.Open(dir, deadletter.Options{})
	if err != nil {
		t.Fatal(err)
	}
	r := record.Record{Payload: []byte(payload), Appended: time.Now()}
	r.Segment, r.Index = "shard_00/seg", 1
	r.ID = record.ComputeID(r.Segment, r.Index, r.Payload)
	err = store.Add(t.Context(), deadletter.Letter{Record: r, Died: time.Now()})
	if err := errors.Join(err, store.Close(), dir.Close()); err != nil {
		t.Fatal(err)
	}
	return data, r.ID.String()
}

// output runs a command line that must succeed, and returns what it printed.
func output(t *testing.T, args ...string) string {
	t.Helper()
	var out, errOut strings.Builder
	if status := Main(args, strings.NewReader(""), &out, &errOut); status != 0 {
		t.Fatalf("weir %s: exit status %d: %s", strings.Join(args, " "), status, &errOut)
	}
	return out.String()
}

func TestLetterJSONHasBothForms(t *testing.T) {
	for _, c := range []struct{ stored, flag, payload, base64 string }{
		{"bad", "", "bad", "YmFk"},
		{"\xff", "", "", "/w=="},
		{"bad", "--one-payload", "bad", ""},
		{"\xff", "--one-payload", "", "/w=="},
		{"bad", "--base64", "YmFk", "YmFk"},
		{"\xff", "--base64", "/w==", "/w=="},
	} {
		data, id := dataDirWithLetter(t, c.stored)
		for _, verb := range []string{"export", "list --json", "show " + id} {
			text := output(t, append(strings.Fields("deadletter "+verb+" "+c.flag), "--data-dir", data)...)
			var got struct {
				ID, Payload string
				Base64      string `json:"payload_base64"`
			}
			if err := json.Unmarshal([]byte(text), &got); err != nil {
				t.Fatal(err)
			}
			if got.Payload != c.payload || got.Base64 != c.base64 || got.ID != id {
				t.Errorf("%s %s: got %s, want payload %q and payload_base64 %q", verb, c.flag, text, c.payload,
					c.base64)
			}
		}
	}
}

func TestRequeueAcceptsYes(t *testing.T) {
	data, _ := dataDirWithLetter(t, "bad")
	got := output(t, "deadletter", "requeue", "--all", "--yes", "--data-dir", data)
	if got != "1 record requeued\n" {
		t.Errorf("got %q", got)
	}
}

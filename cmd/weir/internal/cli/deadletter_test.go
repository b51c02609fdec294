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

// addNamedQueue gives the data directory the queue of a named sink, with one dead letter, and returns its id.
func addNamedQueue(t *testing.T, data, sink string) string {
	t.Helper()
	other, id := dataDirWithLetter(t, "for "+sink)
	if err := os.Rename(filepath.Join(other, "deadletter"), filepath.Join(data, "deadletter."+sink)); err != nil {
		t.Fatal(err)
	}
	return id
}

func TestLettersOfNamedSinksWithoutTheConfiguration(t *testing.T) {
	named := t.TempDir()
	addNamedQueue(t, named, "api")
	id := addNamedQueue(t, named, "search")
	mixed, _ := dataDirWithLetter(t, "for default")
	addNamedQueue(t, mixed, "api")
	choice := []string{"api, search", "--sink-name", "--config"}
	for _, c := range []struct {
		data, command string
		status        int
		want          []string
	}{
		{named, "list", 0, []string{"SINK", "api", "search"}},
		{named, "export", 0, []string{"for api", "for search"}},
		{named, "show " + id, 0, []string{"for search"}},
		{named, "list --sink-name typo", 1, choice},
		{named, "requeue --all", 1, choice},
		{named, "drop --all", 2, choice},
		{named, "drop --all --yes", 1, choice},
		{named, "drop --all --yes --sink-name api", 0, []string{"1 dead letter dropped"}},
		{mixed, "export", 0, []string{"1 record exported", "leaves out the queues of these sinks: api."}},
	} {
		var out strings.Builder
		args := append(strings.Fields("deadletter "+c.command), "--data-dir", c.data)
		status := Main(args, strings.NewReader(""), &out, &out)
		for _, want := range c.want {
			if status != c.status || !strings.Contains(out.String(), want) {
				t.Errorf("%s: exit status %d, want %d and %q:\n%s", c.command, status, c.status, want, &out)
			}
		}
	}
}

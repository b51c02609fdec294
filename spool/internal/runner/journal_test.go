package runner

import (
	"bytes"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTheGoldenJournalIsReadAndDamageLosesOneNote(t *testing.T) {
	golden, err := os.ReadFile("testdata/calls-v1")
	must(t, err)
	dir := t.TempDir()
	data, err := vfs.OpenDir(dir)
	must(t, err)
	defer data.Close()
	want := map[record.ID]note{
		{1}: {running, 1, time.UnixMilli(0), unordered},
		{2}: {suspect, 5, time.UnixMilli(1_800_000_000_000), unordered},
		{3}: {succeeded, 0, time.UnixMilli(0), unordered},
		{4}: {succeeded, 0, time.UnixMilli(0), 0x01020304},
	}
	wantNotes := func(stored []byte) {
		t.Helper()
		must(t, os.WriteFile(filepath.Join(dir, journalFile), stored, 0o600))
		j := openJournal(data, slog.Default())
		defer j.close()
		if !maps.Equal(j.notes, want) {
			t.Fatalf("got %v, want %v", j.notes, want)
		}
	}
	wantNotes(golden)
	for id, n := range want {
		if !bytes.Contains(golden, encodeEntry(id, n)) {
			t.Errorf("%+v is encoded differently", n)
		}
	}

	delete(want, record.ID{4})
	wantNotes(golden[:len(golden)-1])
	for at := 3 * entryBytes; at < len(golden); at++ {
		damaged := bytes.Clone(golden)
		damaged[at] ^= 1
		wantNotes(damaged)
	}
}

func TestTheDelayIsBounded(t *testing.T) {
	now := time.Now()
	for _, n := range []note{
		{state: running, deaths: mostDeaths},
		{state: suspect, deaths: mostDeaths, notBefore: now.AddDate(1, 0, 0)},
	} {
		if got := n.afterRestart(now); got != (note{suspect, mostDeaths, now.Add(longestDelay), unordered}) {
			t.Errorf("%+v became %+v", n, got)
		}
	}
}

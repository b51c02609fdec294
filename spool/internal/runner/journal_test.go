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
		{1}: {state: running, deaths: 1, notBefore: time.UnixMilli(0)},
		{2}: {state: suspect, deaths: 5, notBefore: time.UnixMilli(1_800_000_000_000)},
		{3}: {state: succeeded, notBefore: time.UnixMilli(0)},
		{4}: {state: succeeded, notBefore: time.UnixMilli(0), sequence: 0x01020304},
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
	for end, n := range map[ending]note{
		diedDuringCall: {state: running, deaths: mostDeaths},
		closed:         {state: suspect, deaths: mostDeaths, notBefore: now.AddDate(1, 0, 0)},
	} {
		got := n.after(end)
		got = got.delayedBy(delayAfter(got.deaths), end, now)
		if got != (note{state: suspect, deaths: mostDeaths, notBefore: now.Add(longestDelay)}) {
			t.Errorf("%+v became %+v", n, got)
		}
	}
}

func TestTheGoldenJournalOfAKilledRunIsRead(t *testing.T) {
	golden, err := os.ReadFile("testdata/calls-v1-killed")
	must(t, err)
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, journalFile), golden, 0o600))
	data, err := vfs.OpenDir(dir)
	must(t, err)
	defer data.Close()
	want := map[record.ID]note{
		{1}: {state: running, deaths: 3, loneDeaths: 1, isAlone: true, notBefore: time.UnixMilli(0)},
	}
	for _, wasLeftOpen := range []bool{true, false} {
		j := openJournal(data, slog.Default())
		if !maps.Equal(j.notes, want) || j.killers != 1 || j.wasLeftOpen != wasLeftOpen {
			t.Errorf("got %+v", j)
		}
		j.close()
	}
	if !bytes.HasSuffix(golden, encodeEntry(record.ID{1}, want[record.ID{1}])) {
		t.Error("the note is encoded differently")
	}
}

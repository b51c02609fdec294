package commands

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab/record"
)

// runPush runs weir push and returns its output and exit status.
func runPush(t *testing.T, socket, stdin string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	cmd := exec.Command(weirtest.Binary(t), append([]string{"push", "--socket", socket}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	err := cmd.Run()
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return out.String(), errOut.String(), cmd.ProcessState.ExitCode()
}

// TestPushWaitsForTheDaemon pushes while the daemon is still starting.
func TestPushWaitsForTheDaemon(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	cmd := exec.Command(weirtest.Binary(t), "push", "--data-dir", dir, "--wait", "1m")
	cmd.Stdin = strings.NewReader("early\n")
	push := launchtest.Start(t, cmd)
	weirtest.Start(t, dir)
	if code := push.AwaitExit(); code != 0 {
		t.Fatalf("exit status %d\n%s", code, push.Log)
	}
	weirtest.AwaitEmpty(t, dir)
	if n := weirtest.Delivered(t, dir).Counts()["early"]; n != 1 {
		t.Errorf("the record was delivered %d times", n)
	}
}

func TestPush(t *testing.T) {
	testtier.Smoke(t)
	dir := filepath.Join(t.TempDir(), "data")
	weirtest.Start(t, dir)
	socket := filepath.Join(dir, "weir.sock")
	file := filepath.Join(t.TempDir(), "lines")
	if err := os.WriteFile(file, []byte("from a file\nlast line without an end"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name, stdin string
		args        []string
		want        []string
	}{
		{"lines", "\xef\xbb\xbfa\n\r\nb\r\n", nil, []string{"a", "b"}},
		{"raw", "r\n\ns\r\n", []string{"--raw"}, []string{"r", "s\r"}},
		{"encoding", "Zo\xeb\n", []string{"--encoding", "latin1"}, []string{"Zoë"}},
		{"one at a time", "c\nd\n", []string{"--batch", "1", "--durability", "buffered"}, []string{"c", "d"}},
		{"nul", "e\nf\x00g\x00", []string{"--null"}, []string{"e\nf", "g"}},
		{"file", "", []string{"--file", file}, []string{"from a file", "last line without an end"}},
		{"tracked", "h\n", []string{"--tracked"}, []string{"h"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			_, stderr, code := runPush(t, socket, tc.stdin, tc.args...)
			if code != 0 {
				t.Fatalf("exit status %d: %s", code, stderr)
			}
			weirtest.AwaitEmpty(t, dir)
			seen := weirtest.Delivered(t, dir).Counts()
			for _, w := range tc.want {
				if seen[w] != 1 {
					t.Errorf("%q was delivered %d times", w, seen[w])
				}
			}
		})
	}
}

func TestPushTakesARecordOfExactlyTheLimit(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	weirtest.Start(t, dir, "--sink", "discard")
	socket, largest := filepath.Join(dir, "weir.sock"), strings.Repeat("x", record.MaxBytes)
	for i, args := range [][]string{nil, {"--tracked"}, {"--name", strings.Repeat("n", 200)}} {
		ending := []string{"\r\n", "\n", ""}[i]
		if _, stderr, code := runPush(t, socket, "a\n"+largest+ending, args...); code != 0 {
			t.Errorf("%.20q: exit status %d: %s", args, code, stderr)
		}
		_, stderr, code := runPush(t, socket, "b\n"+largest+"x"+ending, args...)
		if code != 1 || !strings.Contains(stderr, "1 of 1 records acked") || !strings.Contains(stderr, "is longer than") {
			t.Errorf("%.20q, one byte more: exit status %d: %s", args, code, stderr)
		}
	}
}

// The id that push --tracked prints is the key that the record is delivered under.
func TestPushTracked(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	weirtest.Start(t, dir)
	socket := filepath.Join(dir, "weir.sock")
	stdout, stderr, code := runPush(t, socket, "x\ny\n", "--tracked", "--json")
	if code != 0 {
		t.Fatalf("exit status %d: %s", code, stderr)
	}
	weirtest.AwaitEmpty(t, dir)
	text, err := os.ReadFile(filepath.Join(dir, "delivered.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	for i, line := range strings.Split(strings.TrimSpace(stdout), "\n") {
		var at struct {
			Segment string    `json:"segment"`
			Index   uint64    `json:"index"`
			ID      record.ID `json:"id"`
		}
		if err := json.Unmarshal([]byte(line), &at); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		if want := record.ComputeID(at.Segment, at.Index, []byte{"xy"[i]}); at.ID != want {
			t.Errorf("record %d has id %v, want %v", i, at.ID, want)
		}
		if !strings.Contains(string(text), at.ID.String()) {
			t.Errorf("nothing was delivered under %v:\n%s", at.ID, text)
		}
	}
}

// The input stays open, so the command must answer each line without waiting for more, and end by itself.
func TestPushTrackedPrintsInOrderAndStopsAtARefusal(t *testing.T) {
	dir, config := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
	weirtest.WriteFile(t, config, "[socket]\nmax_payload_bytes = 100\n")
	weirtest.Start(t, dir, "--config", config)
	cmd := exec.CommandContext(t.Context(), weirtest.Binary(t), "push", "--tracked", "--data-dir", dir)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	printed := bufio.NewScanner(stdout)
	wantPrinted := func(payload string) {
		t.Helper()
		var at record.Coordinate
		var id string
		printed.Scan()
		_, err := fmt.Sscan(printed.Text(), &at.Segment, &at.Index, &id)
		if err != nil || id != record.ComputeID(at.Segment, at.Index, []byte(payload)).String() {
			t.Fatalf("%q is not the coordinate of %q: %v", printed.Text(), payload, err)
		}
	}
	fmt.Fprint(stdin, "the first\n")
	wantPrinted("the first")
	const records = 5000
	var rest strings.Builder
	for n := range records {
		fmt.Fprintln(&rest, n)
	}
	fmt.Fprint(stdin, rest.String()+strings.Repeat("x", 101)+"\nafter the refusal\n")
	for n := range records {
		wantPrinted(fmt.Sprint(n))
	}
	if printed.Scan() || cmd.Wait() == nil || !strings.Contains(stderr.String(), "not stored; the first is record 5002") {
		t.Errorf("it went on with %q, and said: %s", printed.Text(), &stderr)
	}
	weirtest.AwaitEmpty(t, dir)
	if got := len(weirtest.Delivered(t, dir).Counts()); got != records+1 {
		t.Errorf("%d records were delivered, want %d", got, records+1)
	}
}

// A record is delivered under the id in its ack, even if weir is killed in between.
func TestPushTrackedThenKilled(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	p := weirtest.Start(t, dir, "--sink", "http", "--sink-url", "http://127.0.0.1:1/")
	stdout, stderr, code := runPush(t, filepath.Join(dir, "weir.sock"), "x\ny\nz\n", "--tracked", "--json")
	if code != 0 {
		t.Fatalf("exit status %d: %s", code, stderr)
	}
	p.Kill()
	weirtest.Start(t, dir, "--sink", "file")
	weirtest.AwaitEmpty(t, dir)
	text, err := os.ReadFile(filepath.Join(dir, "delivered.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(stdout), "\n")
	if len(lines) != 3 {
		t.Fatalf("%d coordinates: %s", len(lines), stdout)
	}
	for _, line := range lines {
		var at struct{ ID, Segment string }
		if err := json.Unmarshal([]byte(line), &at); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), `"id":"`+at.ID+`","segment":"`+at.Segment+`"`) {
			t.Errorf("nothing was delivered as %s of %s:\n%s", at.ID, at.Segment, text)
		}
	}
}

// When the log fills up, the exit status and counts are accurate, and the acked records are on
// disk, once each. So may be the start of a batch that was nacked, which small batches make likely.
func TestPushReportsUnackedRecords(t *testing.T) {
	base := t.TempDir()
	dir := filepath.Join(base, "data")
	config := filepath.Join(base, "weir.toml")
	if err := os.WriteFile(config, []byte("[wab]\nmax_bytes = \"1MiB\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	weirtest.Start(t, dir, "--config", config, "--sink", "http", "--sink-url", "http://127.0.0.1:1/")
	lines := make([]string, 3000)
	for i := range lines {
		lines[i] = fmt.Sprintf("%01000d", i+1)
	}
	_, stderr, code := runPush(t, filepath.Join(dir, "weir.sock"), strings.Join(lines, "\n"), "--batch", "10")
	var acked, read, unacked, first int
	_, err := fmt.Sscanf(stderr, "%d of %d records acked\n"+
		"weir: %d records were not acked and may or may not be stored; the first is record %d:",
		&acked, &read, &unacked, &first)
	if err != nil || code != 1 || read != len(lines) || acked+unacked != read || first < 2 || first > acked+1 {
		t.Fatalf("exit status %d, %v: %s", code, err, stderr)
	}
	dump, err := weirtest.Run(t, dir, "segment", "dump")
	var stored ledger.Arrived
	if err := errors.Join(err, stored.ReadLines([]byte(dump))); err != nil {
		t.Fatal(err)
	}
	for i, line := range lines {
		if n := stored.Copies(line); n > 1 || n == 0 && i+1 < first {
			t.Errorf("record %d is stored %d times; the first without an ack is %d", i+1, n, first)
		}
	}
	n := len(stored.Counts())
	out, err := weirtest.Run(t, dir, "segment", "verify")
	if err != nil || n < acked || !strings.Contains(out, fmt.Sprintf(" %d records verified", n)) {
		t.Errorf("%d acked, %d stored; %v: %s", acked, n, err, out)
	}
}

func TestPushWithoutADaemon(t *testing.T) {
	_, stderr, code := runPush(t, filepath.Join(t.TempDir(), "none.sock"), "x\n")
	if code != 1 || !strings.Contains(stderr, "is the daemon running") {
		t.Errorf("exit status %d: %s", code, stderr)
	}
	_, stderr, code = runPush(t, "unused", "x\n", "--durability", "eternal")
	if code != 2 || !strings.Contains(stderr, "durable or buffered") {
		t.Errorf("exit status %d: %s", code, stderr)
	}
}

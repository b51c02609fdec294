package cli

import (
	"io"
	"strings"
	"testing"
)

func TestDropSaysWhatItDeletesAndSparesParkedRecords(t *testing.T) {
	pickyDaemon(t, "", "ndjson", "no\rline\nbad\n") // weir itself cannot encode the first
	awaitIdle(t)
	if text := output(t, "status"); !strings.Contains(text, "1 dead, 1 parked") || strings.Contains(text, "endpoint rejected") {
		t.Errorf("weir status: %s", text)
	}
	for _, step := range []struct {
		flags, says string
		code        int
		left        int64
	}{
		{"", "would permanently delete 1 dead letter; weir keeps and retries 1 parked record", 2, 2},
		{"--include-parked", "would permanently delete 1 dead letter and 1 parked record", 2, 2},
		{"--yes", "1 dead letter dropped; weir keeps and retries 1 parked record", 0, 1},
		{"--yes --include-parked", "1 parked record dropped", 0, 0},
	} {
		var out strings.Builder
		code := Main(strings.Fields("deadletter drop --all "+step.flags), nil, &out, &out)
		if left := status(t).DeadLetters.Records; code != step.code || left != step.left || !strings.Contains(out.String(), step.says) {
			t.Errorf("%q: exit status %d with %d records left: %s", step.flags, code, left, &out)
		}
	}
}

func TestDropSparesRequeuedRecordsWhileTheDaemonIsStopped(t *testing.T) {
	data, id := dataDirWithLetter(t, "bad")
	output(t, "deadletter", "requeue", "--all", "--data-dir", data)
	output(t, "deadletter", "drop", "--all", "--yes", "--data-dir", data)
	var out strings.Builder
	Main([]string{"deadletter", "drop", id, "--data-dir", data}, nil, io.Discard, &out)
	if !strings.Contains(out.String(), "would permanently delete 1 parked record") {
		t.Error(&out)
	}
}

func TestAnEmptySinkNameDoesNotSelectAllLetters(t *testing.T) {
	wantOutput(t, 2, "--sink-name is empty", "deadletter", "drop", "--all", "--yes", "--sink-name", "", "--data-dir", t.TempDir())
}

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestAWaitCoversTheLinesThatWereJustWritten(t *testing.T) {
	logs := filepath.Join(t.TempDir(), "logs") // it does not exist yet, so no event announces the file
	delivered := pickyDaemon(t, "[source.file]\npaths = ['"+logs+"/app.log']", "ndjson", "")
	output(t, "drain", "wait")
	must(t, os.Mkdir(logs, 0o700))
	file, err := os.Create(filepath.Join(logs, "app.log"))
	must(t, err)
	defer file.Close()
	_, err = file.WriteString("one\ntwo\nthr")
	must(t, err)
	if text := output(t, "drain", "wait"); len(delivered()) != 2 || !strings.Contains(text, "except 1 unfinished line") {
		t.Errorf("with %q delivered: %s", delivered(), text)
	}
}

// terminal calls shown with each write.
type terminal func(shown string)

func (t terminal) Write(b []byte) (int, error) {
	t(string(b))
	return len(b), nil
}

func TestAWaitShowsItsProgressAndErasesIt(t *testing.T) {
	pickyDaemon(t, "", "ndjson", "")
	output(t, "drain", "pause")
	pushLines(t, "one\n")
	var screen string
	line := &progressLine{enabled: true, out: terminal(func(shown string) {
		screen += shown
		output(t, "drain", "resume")
	})}
	_, err := awaitDelivery(t.Context(), newAdminClient("weir-data/admin.sock"), time.Minute, line)
	must(t, err)
	if !strings.Contains(screen, "waiting for 1 record") || !strings.HasSuffix(screen, "\r\x1b[K") {
		t.Errorf("the terminal got %q", screen)
	}
}

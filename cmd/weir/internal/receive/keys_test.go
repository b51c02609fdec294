package receive

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab/record"
)

func TestRecutBatchesAreStoredOnce(t *testing.T) {
	for _, o := range []httpsink.Options{
		{Format: httpsink.FormatNDJSON},
		{Format: httpsink.FormatTemplate, Record: "{{.Payload}}", Separator: "\n", ContentType: "text/plain"},
		{
			Format: httpsink.FormatTemplate, Prefix: "[", Record: "{{.Payload}}", Separator: ",\n", Suffix: "]",
			ContentType: "application/json",
		},
	} {
		dir := t.TempDir()
		all := sinktest.BatchOf("1", "1", "2", "1", "3").Records
		for _, cut := range [][]record.Record{all[:3], all[1:2], all[2:4], {all[0], all[4]}, all} {
			r := mustOpen(t, Options{FS: openDir(t, dir)})
			server := httptest.NewServer(r)
			o.URL = server.URL
			out := sinktest.Open(t, httpsink.New, o).Deliver(t.Context(), sinks.Batch{Records: cut, Key: record.BatchKey(cut)})
			if out[0].Verdict != sinks.Delivered {
				t.Errorf("%+v", out[0])
			}
			server.Close()
			r.Close()
		}
		wantFile(t, filepath.Join(dir, fileName), "1", "1", "2", "1", "3")
	}
}

func TestABatchThatIsStoredUnderItsKeyIsNotStoredByPosition(t *testing.T) {
	r := mustOpen(t, Options{FS: openDir(t, t.TempDir())})
	mustSend(t, r, "a\nb\n", "Idempotency-Key", key("1"), "Content-Type", lines)
	mustSend(t, r, "a\nb\n", "Idempotency-Key", key("1"), "Content-Type", lines, "Weir-Positions", "s=1-2",
		"Weir-Record-Count", "2")
	wantStats(t, r, Stats{Received: 4, Stored: 2, Repeats: 2})
}

func TestDifferentRecordsUnderAClientsKeyAreAllStored(t *testing.T) {
	r := mustOpen(t, Options{FS: openDir(t, t.TempDir())})
	for range 2 {
		mustSend(t, r, "a", "Idempotency-Key", "order-1")
		mustSend(t, r, "b", "Idempotency-Key", "order-1")
		mustSend(t, r, "a", "Idempotency-Key", key("own"), "Weir-Record-Id", key("1"))
		mustSend(t, r, "a", "Idempotency-Key", key("own"), "Weir-Record-Id", key("2"))
	}
	wantStats(t, r, Stats{Received: 8, Stored: 4, Repeats: 4})
}

func TestLinesOfABatchShareItsKeyAndAreNumbered(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, fileName)
	line := func(batch string, n, of int, index uint64, payload string) string {
		var hasher record.IDHasher
		id := hasher.ID("s", index, []byte(payload))
		return fmt.Sprintf(`{"key":%q,"line":%d,"of":%d,"id":%q,"payload":%q}`+"\n", key(batch), n, of,
			id.AppendText(nil), payload)
	}
	last := line("2", 2, 2, 4, "d")
	want := line("1", 1, 2, 1, "a") + line("1", 2, 2, 2, "b") + line("2", 1, 2, 3, "c") + last
	// The second file ends in the middle of a batch, as after a crash.
	for _, before := range []string{"", strings.TrimSuffix(want, last), want} {
		if err := os.WriteFile(path, []byte(before), 0o600); err != nil {
			t.Fatal(err)
		}
		r := mustOpen(t, Options{FS: openDir(t, dir)})
		mustSend(t, r, "a\nb\n", "Idempotency-Key", key("1"), "Content-Type", lines, "Weir-Positions", "s=1-2",
			"Weir-Record-Count", "2")
		mustSend(t, r, "b\nc\nd\n", "Idempotency-Key", key("2"), "Content-Type", lines, "Weir-Positions", "s=2-4",
			"Weir-Record-Count", "3")
		r.Close()
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("the file holds (%v)\n%s\nwant\n%s", err, got, want)
		}
	}
}

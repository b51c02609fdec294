package cli

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

func TestTheLineOfDeadLetterFilesNamesItsSink(t *testing.T) {
	files := admin.DeadLetters{FileBytes: 1 << 30}
	st := admin.Status{
		Sinks: make([]admin.SinkState, 2), DeadLetters: files,
		RemovedSinks: []admin.RemovedSink{{Name: "old", DeadLetters: files}},
	}
	st.Sinks[0].Name = "archive"
	st.Sinks[1].Name = "search"
	st.Sinks[1].DeadLetters = files
	var got strings.Builder
	printLetterFiles(&got, &st)
	want := "\n\tdead-letter files 1 GiB of sink search\n\tdead-letter files 1 GiB of the removed sink old"
	if got.String() != want {
		t.Errorf("got %q, want %q", &got, want)
	}
}

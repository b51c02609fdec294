package cli

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestJSONIsHarmlessInATerminal(t *testing.T) {
	var out strings.Builder
	_, err := io.Copy(&safeJSON{out: &out}, iotest.OneByteReader(strings.NewReader("\"é\u009b2J\u202egnp\x7f😀\"\n")))
	if want := `"é\u009b2J\u202egnp\u007f😀"` + "\n"; err != nil || out.String() != want {
		t.Errorf("got %q, %v, want %q", &out, err, want)
	}
}

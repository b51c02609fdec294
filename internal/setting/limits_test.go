package setting

import (
	"fmt"
	"strings"
	"testing"
)

func numbered(format string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

func TestFilesBeyondALimitAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		strings.Repeat("a.", 20_000) + "a = 1":         "more than 16 deep",
		"[" + strings.Repeat(`"a".`, 20_000) + "a]":    "more than 16 deep",
		"a = " + strings.Repeat("{a = ", 20_000):       "more than 16 deep",
		"a = " + strings.Repeat("[\n", 20_000):         "more than 16 deep",
		"a = '''x'''' \n" + strings.Repeat("a.", 5000): "more than 16 deep",
		numbered("k%d = 1\n", 50_000):                  "more than 10000 keys",
		strings.Repeat("\n", 100_000):                  "more than 30000 lines",
		numbered("k%d = 1\n", 1001):                    "more than 1000 keys",
		"[[q]]\n" + numbered("k%d = 1\n", 1001):        "more than 1000 keys",
	} {
		if _, err := parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.30q: got %v, want %q", text, err, want)
		}
	}
	if _, fault := readFile("/dev/zero"); fault == nil {
		t.Error("an endless file was read")
	}
}

func TestLimitsLeaveOrdinaryFilesAlone(t *testing.T) {
	deep := strings.Repeat("[{.", 50)
	text := fmt.Sprintf("\ufeff# %[1]s\na = \"\\\"%[1]s\"\nb = '%[1]s'\nc = \"\"\"\n[[q]]%[1]s\"\"\"\"\nd = [\n[[%s]]]\n", deep,
		strings.Repeat("1.5, ", 50)) + numbered("[[q]]\npath = \"/%d\"\n", 3000)
	root, err := parse(text)
	if err != nil {
		t.Fatal(err)
	}
	q := root.children[4].elements
	if key := q[1000].children[0]; len(q) != 3000 || key.value != "/1000" || key.line != 2009 {
		t.Errorf("%d tables; one has %v in line %d", len(q), key.value, key.line)
	}
}

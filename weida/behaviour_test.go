package weida

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestBehaviourTable checks that every test named in BEHAVIOUR.md exists, so that a rename cannot
// leave a behaviour without a test.
func TestBehaviourTable(t *testing.T) {
	table := string(must1(os.ReadFile("BEHAVIOUR.md"))(t))
	var source strings.Builder
	for _, pattern := range []string{"*_test.go", "*/*_test.go", "transport/localtransport/*_test.go"} {
		for _, file := range must1(filepath.Glob(pattern))(t) {
			source.Write(must1(os.ReadFile(file))(t))
		}
	}
	names := regexp.MustCompile("`(Test[A-Za-z]+)`").FindAllStringSubmatch(table, -1)
	if len(names) < 80 {
		t.Errorf("only %d tests are named", len(names))
	}
	for _, m := range names {
		if !strings.Contains(source.String(), "func "+m[1]+"(t *testing.T)") {
			t.Errorf("BEHAVIOUR.md names %s, which does not exist", m[1])
		}
	}
	for row := range strings.Lines(table) {
		if strings.HasPrefix(row, "| ") && !strings.HasPrefix(row, "| behaviour") && !strings.Contains(row, "`Test") {
			t.Errorf("no test in: %s", row)
		}
	}
}

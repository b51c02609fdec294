package main

import (
	"os"
	"strings"
	"testing"
)

func TestATestThatNeedsLinuxIsAnErrorOnMacOS(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"go.mod":     "module example\n\ngo 1.27\n",
		"p.go":       "package p\n",
		"p_linux.go": "package p\n\nfunc epoll() {}\n",
		"p_test.go":  "package p\n\nfunc helper() { epoll() }\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("GOARCH", "arm64")
	t.Setenv("GOOS", "darwin")
	problems, err := check([]string{"./..."})
	if err != nil || len(problems) != 1 || !strings.HasSuffix(problems[0], "p_test.go:3:17: undefined: epoll") {
		t.Errorf("got %q, %v", problems, err)
	}
}

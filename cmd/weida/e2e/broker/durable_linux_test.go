package broker

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// A power cut can drop a new directory, with every confirmed message in it, unless its parent was
// synced. The broker's system calls show whether that happened before it started serving.
func TestBrokerSyncsTheDirectoriesItCreates(t *testing.T) {
	testtier.Full(t)
	if _, err := exec.LookPath("strace"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("left out, because strace is missing")
	}
	dir, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/q\"\n")
	trace := filepath.Join(dir, "trace")
	p := weidatest.StartCommand(t, nil, nil, exec.Command("strace", "-D", "-f", "-y", "-z", "-e", "trace=mkdirat,fsync",
		"-o", trace, weidatest.Binary(t), "broker", "run", "--config", file))
	p.AwaitText(p.Out, weidatest.Contains("\n"))
	calls, err := os.ReadFile(trace)
	if err != nil {
		t.Fatal(err)
	}
	mkdirs := regexp.MustCompile(`mkdirat\(\w+<(.*?)>, "(.*?)"`).FindAllSubmatchIndex(calls, -1)
	if len(mkdirs) < 3 {
		t.Fatalf("got %d new directories, want at least 3:\n%s", len(mkdirs), calls)
	}
	for _, m := range mkdirs {
		created := string(calls[m[4]:m[5]])
		if !filepath.IsAbs(created) {
			created = filepath.Join(string(calls[m[2]:m[3]]), created)
		}
		synced := regexp.MustCompile(`fsync\(\d+<` + regexp.QuoteMeta(filepath.Dir(created)) + `>`)
		if !synced.Match(calls[m[1]:]) {
			t.Errorf("%s was created, but its parent was not synced", created)
		}
	}
}

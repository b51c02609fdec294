//go:build unix

package launch

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func shell(t *testing.T, script string) *Process {
	t.Helper()
	p, err := Start(exec.Command("sh", "-c", script))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.End(os.Kill) })
	return p
}

func TestAwaitTellsAnExitFromAHang(t *testing.T) {
	never := func() bool { return false }
	err := shell(t, "echo no disk >&2; exit 3").Await("the socket", Poll, Timeout, never)
	if !errors.Is(err, ErrExited) || !strings.Contains(err.Error(), "(exit status 3)\nno disk") {
		t.Errorf("after an exit: %v", err)
	}
	err = shell(t, "exec tail -f /dev/null").Await("the socket", Poll, Poll, never)
	if err == nil || errors.Is(err, ErrExited) {
		t.Errorf("during a hang: %v", err)
	}
}

func TestTheLastLineBeforeAnExitCounts(t *testing.T) {
	p := shell(t, "printf 'starting\nserving here\nserving nowhere'")
	if rest, err := p.AwaitLine(p.Out, "serving "); rest != "here" || err != nil {
		t.Errorf("got %q, %v, want the rest of the line", rest, err)
	}
	if rest, err := p.AwaitLine(p.Out, "serving no"); !errors.Is(err, ErrExited) {
		t.Errorf("got %q, %v for a line without an end", rest, err)
	}
}

func TestACrashPassesForNeitherAKillNorAStop(t *testing.T) {
	if err := shell(t, "exec tail -f /dev/null").Kill(); err != nil {
		t.Errorf("kill: %v", err)
	}
	crashed := shell(t, "exit 1")
	<-crashed.Exited()
	if crashed.Kill() == nil || crashed.Stop() == nil {
		t.Error("a process that had exited was killed or stopped without an error")
	}
	if shell(t, "exec tail -f /dev/null").Stop() == nil {
		t.Error("a process that died of SIGTERM was stopped without an error")
	}
}

func TestTheLogOfARunLeavesOutEarlierRuns(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	for _, word := range []string{"first", "second"} {
		p, err := StartLogged(exec.Command("echo", word), path)
		if err != nil {
			t.Fatal(err)
		}
		if err := p.Wait(); err != nil || p.Log.String() != word+"\n" {
			t.Errorf("got %q, %v, want %s", p.Log, err, word)
		}
	}
}

//go:build unix

package launchtest

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

func TestAProcessIgnoresNoSignal(t *testing.T) {
	for _, signal := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		cmd := exec.Command("cat")
		input, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		p := Start(t, cmd)
		p.Signal(signal)
		input.Close()
		if p.AwaitExit() == 0 {
			t.Errorf("the process has outlived the signal %q", signal)
		}
	}
}

func TestUnderNohupInTheBackground(t *testing.T) {
	const script = `trap '' HUP INT; exec "$0" -test.count=2 -test.run=TestAProcessIgnoresNoSignal`
	if out, err := exec.Command("sh", "-c", script, os.Args[0]).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

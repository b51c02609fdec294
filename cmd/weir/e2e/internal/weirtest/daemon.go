// Package weirtest starts and observes weir for the end-to-end tests.
package weirtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// Run runs a weir command against the data directory dir, and returns its output.
func Run(t *testing.T, dir string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), Binary(t), args...)
	cmd.Env = append(os.Environ(), "WEIR_DATA_DIR="+dir)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func PushText(t *testing.T, dir, text string) {
	t.Helper()
	c := weir.New(weir.Options{Path: filepath.Join(dir, "weir.sock")})
	defer c.Close()
	if err := c.Push(t.Context(), weir.Durable, []byte(text)); err != nil {
		t.Fatal(err)
	}
}

// StartWithPage is like startWeir, but also serves the status over TCP and returns that address.
func StartWithPage(t *testing.T, dir string, args ...string) (*launchtest.Process, string) {
	t.Helper()
	p := Start(t, dir, append([]string{"--admin", "127.0.0.1:0"}, args...)...)
	return p, PageOf(p)
}

// WaitTimeout limits every wait for another process. Exceeding it counts as a hang and fails the
// test.
const WaitTimeout = launch.Timeout

// SinkDrain configures fast retries.
const SinkDrain = "[drain]\nbackoff_max = \"200ms\"\nhold_interval = \"200ms\"\nbatch_records = 100\nlinger = \"5ms\"\n"

// Start starts the daemon and waits until its socket responds.
func Start(t *testing.T, dir string, args ...string) *launchtest.Process {
	t.Helper()
	return StartCommand(t, dir, Binary(t), append([]string{"run", "--data-dir", dir, "--admin", ""}, args...)...)
}

// StartCommand starts a command that runs the daemon on dir, and waits until its socket responds.
func StartCommand(t *testing.T, dir, command string, args ...string) *launchtest.Process {
	t.Helper()
	cmd := exec.Command(command, args...)
	// New segments are filled with zeros, which is slow at the default size.
	cmd.Env = append([]string{"WEIR_WAB_SEGMENT_BYTES=1MiB"}, os.Environ()...)
	p := launchtest.Start(t, cmd)
	c := weir.New(weir.Options{Path: filepath.Join(dir, "weir.sock")})
	defer c.Close()
	p.Await("a reply on the socket", func() bool { return c.Health(t.Context()) == nil })
	return p
}

// AwaitEmpty waits until the daemon on dir has no backlog.
func AwaitEmpty(t *testing.T, dir string) {
	t.Helper()
	Await(t, dir, func(st ShownStatus) bool { return st.Backlog == 0 && st.Sinks[0].DeadLetters.Parked == 0 })
}

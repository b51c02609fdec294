package sendertest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

const deploy = "../../../deploy/"

// toFile returns a weir that is not started, and a function that returns what it has delivered.
func toFile(t *testing.T, env ...string) (*launchtest.Weir, func() string) {
	out := filepath.Join(t.TempDir(), "out")
	w := launchtest.NewWeir(t, filepath.Join(t.TempDir(), "data"), append(env, "WEIR_ADMIN=", "WEIR_SINK_FILE_PATH="+out)...)
	return w, func() string {
		text, _ := os.ReadFile(out) // it may not exist yet
		return string(text)
	}
}

func TestSyslogRecipe(t *testing.T) {
	t.Parallel()
	program := sinktest.Program(t, "rsyslogd", "make sources-programs")
	config, err := os.ReadFile(deploy + "examples/syslog.conf")
	if err != nil {
		t.Fatal(err)
	}
	dir, source, input := t.TempDir(), testaddr.Reserve(t), testaddr.Reserve(t)
	ours, port, _ := net.SplitHostPort(source)
	theirs, inputPort, _ := net.SplitHostPort(input)
	text := strings.NewReplacer(`"4318"`, `"`+port+`"`, "http://127.0.0.1", "http://"+ours,
		`"127.0.0.1" port="5514"`, fmt.Sprintf("%q port=%q", theirs, inputPort)).Replace(string(config))
	sinktest.WriteFile(t, filepath.Join(dir, "conf"), fmt.Sprintf("global(workDirectory=%q)\n%s", dir, text))
	w, delivered := toFile(t, "WEIR_SOURCE_HTTP_LISTEN="+source, "WEIR_SOURCE_HTTP_FORMAT=lines")
	(&sinktest.Process{
		Command: func() *exec.Cmd { return exec.Command(program, "-n", "-f", dir+"/conf", "-i", dir+"/pid") },
		Log:     filepath.Join(dir, "log"), Ready: func() bool { return sinktest.Listens(input) },
	}).Start(t)
	logger := exec.Command("logger", "--tcp", "--server", theirs, "--port", inputPort, "--tag", "app", "before weir started")
	if out, err := logger.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	w.Start()
	launchtest.Until(t, "the message", func() bool { return strings.Contains(delivered(), "before weir started") })
}

// A run that weir does not ack moves no cursor, and a later one pushes only what is new.
func TestJournalRecipe(t *testing.T) {
	t.Parallel()
	writer := sinktest.Program(t, "/lib/systemd/systemd-journal-remote", "make sources-programs")
	dir := t.TempDir()
	w, delivered := toFile(t)
	write := func(n int) {
		cmd := exec.Command(writer, "--output", dir+"/test.journal", "-")
		cmd.Stdin = strings.NewReader(fmt.Sprintf("__REALTIME_TIMESTAMP=170000000000000%d\n__MONOTONIC_TIMESTAMP=%[1]d\n"+
			"_BOOT_ID=%032[1]d\nMESSAGE=entry %[1]d\n\n", n))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	run := func(succeeds bool) {
		t.Helper()
		cmd := exec.Command(deploy+"examples/journal.sh", dir+"/cursor", "--directory", dir)
		cmd.Env = append(w.Command().Env, "PATH="+filepath.Dir(w.Program)+":"+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); (err == nil) != succeeds {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	write(1)
	run(false)
	w.Start()
	run(true)
	run(true)
	write(2)
	run(true)
	launchtest.Until(t, "the entries", func() bool { return strings.Contains(delivered(), "entry 2") })
	if got := delivered(); strings.Count(got, "entry 1") != 1 {
		t.Errorf("delivered:\n%s", got)
	}
}

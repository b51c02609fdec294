//go:build linux

package operations

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

func newRetainingSite(t *testing.T, sinks map[string][]string) *site {
	s := newSite(t, sinks)
	s.retention = "24h"
	return s
}

func (s *site) acceptedBy(sink string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accepted[sink]
}

// wantAccepted checks a sink's count with duplicates, and that no record has arrived under two ids.
func (s *site) wantAccepted(sink string, want int64) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := s.accepted[sink]; got != want {
		s.t.Fatalf("sink %s has accepted %d records, want %d", sink, got, want)
	}
	for name, ids := range s.ids {
		if len(ids) != 1 {
			s.t.Fatalf("%s has the ids %v", name, ids)
		}
	}
}

func (s *site) retainedFiles() []string {
	names, err := filepath.Glob(s.path("data/shard_*/*.retained*"))
	s.must(err)
	return names
}

func TestReplayFollowsRoutesAndBackfillsANewSink(t *testing.T) {
	t.Parallel()
	s := newRetainingSite(t, map[string][]string{"a": {"socket"}, "b": {"http", "file"}})
	s.shards = 2
	s.start()
	s.track("needle")
	s.push("socket", "good", 29, 5000)
	s.push("http", "good", 20, 5000)
	s.push("file", "good", 5, 10)
	s.run("drain wait")
	s.restart()
	s.run("status", "replay back to", "retention 24h")
	s.run("where needle", "sink a: delivered", "sink b: not routed")
	s.expect(false, "replay --since 2h", "choose one of a, b")
	s.run("replay --since 2h --sink b --dry-run", "would replay 25 records")
	s.run("replay --since 2h --sink b", "replayed 25 records", "duplicates")
	s.wantAccepted("a", 30)
	s.wantAccepted("b", 50)
	s.run("status", "25 stored = 25 delivered")
	s.run("replay --since 1d --stdout --sink-name a", "printed 30 records", `"payload":"needle"`)

	s.sinks["c"] = nil
	s.restart()
	s.run("drain wait")
	reach := s.look().Retention.Since.Format(time.RFC3339)
	s.stop()
	s.run("replay --sink c --since "+reach, "replayed 55 records")
	s.wantAccepted("c", 55)
}

func TestReplayLeavesOutWhatWasNotDelivered(t *testing.T) {
	testtier.Smoke(t)
	t.Parallel()
	s := newRetainingSite(t, map[string][]string{"default": nil})
	s.start()
	badID := strings.Fields(s.track("bad"))[2]
	s.push("socket", "good", 5, 10)
	s.until("a dead letter", func(st admin.Status) bool { return st.BacklogRecords == 0 })
	s.run("drain pause")
	s.restartDrains()
	s.push("socket", "good", 2, 10)
	s.run("drain discard --yes")
	s.push("socket", "good", 3, 10)
	isParked := s.look().Sinks[0].Balance.Parked == 1 // nobody would send a dead letter, so only that fails a replay
	s.expect(isParked, "replay --since 1h", "replayed 5 records", "3 records that the daemon has yet",
		"1 record in the dead-letter queue", "2 discarded")
	s.wantAccepted("default", 10)
	s.run("deadletter drop --yes " + badID)
	s.run("replay --since 1h --dry-run", "would replay 5 records", "3 discarded, dropped")
	s.expect(false, "replay --since 1h --include-undelivered --timeout 200ms", "400", "--resume")
	if st := s.look(); st.BacklogRecords != 3 || st.DeadLetters.Records != 0 {
		t.Errorf("the daemon has %d records waiting and %d dead letters", st.BacklogRecords, st.DeadLetters.Records)
	}
}

func TestAnInterruptedReplayPrintsTheCommandThatContinues(t *testing.T) {
	t.Parallel()
	s := newRetainingSite(t, map[string][]string{"default": nil})
	s.start()
	s.push("socket", "good", 500, 300)
	s.run("drain wait")
	config := s.path("it's a link.toml")
	s.must(os.Symlink(s.path("weir.toml"), config))
	first := s.Command("replay", "--since", "2 hours ago", "--config", config)
	first.Env = append(first.Env, "WEIR_DRAIN_RATE_LIMIT=1")
	p := launchtest.Start(t, first)
	p.AwaitLine(p.Log, "progress:")
	p.Await("a replayed record", func() bool { return s.acceptedBy("default") > 500 })
	p.Signal(os.Interrupt)
	if code := p.AwaitExit(); code != 1 {
		t.Fatalf("exit status %d\n%s", code, p.Log)
	}
	s.push("socket", "good", 7, 10)
	s.run("drain wait")
	_, line, _ := strings.Cut(p.Log.String(), "run:\n  weir ")
	second := exec.Command("/bin/sh", "-c", `"$0" `+line, s.Program)
	second.Env = s.Command().Env
	if out, err := second.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	s.wantAccepted("default", 1007)
}

func TestRetainedRecordsKeepTheirKey(t *testing.T) {
	t.Parallel()
	s := newRetainingSite(t, map[string][]string{"default": nil})
	old, next := strings.Repeat("a", 64), strings.Repeat("b", 64)
	s.keys = []string{old}
	s.start()
	s.track("needle")
	s.run("drain wait")
	s.keys = []string{next, old}
	s.restart()
	s.track("newer")
	s.run("drain wait")
	for _, name := range s.retainedFiles() {
		if b, _ := os.ReadFile(name); bytes.Contains(b, []byte("needle")) {
			t.Errorf("%s is not encrypted", name)
		}
	}
	s.run("key list", "needed")
	s.run("replay --since 1h", "replayed 2 records")
	s.keys = []string{next}
	s.write()
	s.expect(false, "reload", "would strand")
	s.restart()
	s.run("status --check=warn")
	s.expect(false, "replay --since 1h", "replayed 1 record", "a key is missing")

	s.retention = ""
	s.reload("wab.retention")
	s.Await("the deletion", func() bool { return len(s.retainedFiles()) == 0 })
	s.expect(false, "replay --since 1h", "wab.retention is off", "is gone")
}

func TestAForgottenConfigurationKeepsTheRetainedRecords(t *testing.T) {
	t.Parallel()
	s := newRetainingSite(t, map[string][]string{onlySink: nil})
	s.start()
	s.push("socket", "good", 3, 0)
	s.run("drain wait")
	s.stop()
	forgetful := weirtest.Start(t, s.path("data"))
	forgetful.Stop()
	if !strings.Contains(forgetful.Log.String(), "WEIR_WAB_RETENTION=0s") {
		t.Errorf("no warning:\n%s", forgetful.Log)
	}
	s.run("replay --since 1h", "replayed 3 records")

	weirtest.StartCommand(t, s.path("data"), "env", "WEIR_WAB_RETENTION=0s", weirtest.Binary(t), "run",
		"--data-dir", s.path("data"), "--admin", "").Stop()
	if left := s.retainedFiles(); len(left) > 0 {
		t.Errorf("the advice has left %q", left)
	}
}

func TestReplayExplainsMistakes(t *testing.T) {
	t.Parallel()
	s := newRetainingSite(t, map[string][]string{"default": nil})
	file := func(name string) string {
		return fmt.Sprintf("[wab]\nretention = '1h'\n[sink]\ntype = 'file'\n[sink.file]\npath = %q\n", s.path("data/"+name))
	}
	weirtest.WriteFile(t, s.path("weir.toml"), file("live.jsonl"))
	weirtest.WriteFile(t, s.path("other.toml"), file("other.jsonl"))
	weirtest.WriteFile(t, s.path("empty.toml"), "")
	weirtest.WriteFile(t, s.path("edge.toml"), "[sink]\ntype = 'weida'\n[sink.weida]\nurl = 'weida://sha256:"+
		strings.Repeat("a", 64)+"@"+s.endpoint.Listener.Addr().String()+"/q'\n")
	s.Start()
	s.track("needle")
	s.run("drain wait")
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"", 2, "--since is required"},
		{"--since 2", 2, "is not a time"},
		{"--since 1h --until 2h", 2, "not before --until"},
		{"--since 1h --until=", 2, "--until is empty"},
		{"--since 2199-01-01", 2, "in the future"},
		{"--since 1h --sink x", 2, `no sink named "x"`},
		{"--since 1h --resume 0:1.1-", 2, "copy the whole command"},
		{"--since 1h --to edge.toml", 2, "at the last hop"},
		{"--since 1h --config empty.toml", 2, "no sink is configured"},
		{"--since 1h --data-dir .", 1, "not a data directory"},
		{"--since 1h", 1, "the daemon or another replay is writing"},
		{"--since 2h --until 1h --to other.toml", 0, "replayed 0 records"},
		{"--since 2020-01-01 --until 2020-01-02 --to other.toml", 0, "no record matches"},
		{"--since 1h --to other.toml", 0, "replayed 1 record"},
	} {
		cmd := s.Command(strings.Fields("replay " + c.args)...)
		cmd.Dir = s.dir
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != c.code || !strings.Contains(string(out), c.want) {
			t.Errorf("weir replay %s: exit status %d, want %d and %q:\n%s", c.args, code, c.code, c.want, out)
		}
	}

	reader, closedPipe, err := os.Pipe()
	s.must(err)
	defer closedPipe.Close()
	readOnly, err := os.Open(s.path("empty.toml"))
	s.must(err)
	defer readOnly.Close()
	s.must(reader.Close())
	for _, out := range []*os.File{readOnly, closedPipe} {
		cmd := s.Command("replay", "--since", "1h", "--stdout")
		cmd.Stdout = out
		if cmd.Run() == nil {
			t.Errorf("printing to %s succeeded", out.Name())
		}
	}

	s.stop()
	s.run("replay --since 1h", "replayed 1 record") // the daemon's journal must not skip it
	s.Start()
	live, _ := os.ReadFile(s.path("data/live.jsonl"))
	other, _ := os.ReadFile(s.path("data/other.jsonl"))
	if len(other) == 0 || !bytes.Equal(live, bytes.Repeat(other, 2)) {
		t.Errorf("the daemon's file has %q, and the other file %q", live, other)
	}
}

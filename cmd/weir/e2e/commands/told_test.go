package commands

import (
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

func TestAPauseSurvivesARestartAndARename(t *testing.T) {
	testtier.Smoke(t)
	t.Parallel()
	const other = "[[sink]]\nname = 'copy'\n[sink.http]\nurl = 'URL/copy'\n"
	renamed := strings.Replace(namedSink, "'api'", "'orders'", 1) + other
	a := newOwnAPI(t)
	a.startWith(namedSink + other)
	a.run("drain pause --sink-name api", 0)
	a.run("drain wait", 0) // Nothing waits yet.
	a.push("a")
	a.Kill()
	a.Start()
	a.want("drain wait", 1, "sink api is paused, with 1 record undelivered: run weir drain resume --sink-name api")
	a.Stop()
	a.startWith(renamed)
	a.want("drain wait", 1, "sink orders is paused")
	a.run("drain resume --sink-name orders", 0)
	a.run("drain wait", 0)
	a.Kill()
	a.Start()
	a.push("b")
	a.run("drain wait", 0)
}

func TestAPauseOfAllSinksCoversOneThatIsAdded(t *testing.T) {
	t.Parallel()
	const other = "[[sink]]\nname = 'copy'\n[sink.http]\nurl = 'URL/copy'\n"
	a := newOwnAPI(t)
	a.startWith(namedSink)
	a.run("drain pause", 0)
	a.Stop()
	a.startWith(namedSink + other)
	a.push("a")
	a.run("drain resume --sink-name api", 0)
	a.Kill()
	a.Start()
	a.want("drain wait", 1, "sink copy is paused")
	a.run("drain resume", 0)
	a.Kill()
	a.Start()
	a.push("b")
	a.run("drain wait", 0)
}

func TestACommandForAllLettersSaysThatItLeavesOutARemovedSink(t *testing.T) {
	t.Parallel()
	const other = "[[sink]]\nname = 'strict'\n[sink.http]\nurl = 'URL/strict'\npayload = 'json'\n"
	const leftOut = "the letters of the removed sink strict are left out"
	a := newOwnAPI(t)
	a.startWith(namedSink + other)
	a.push("text")
	a.want("drain wait", 1, "1 dead letter")
	a.Stop()
	a.startWith(namedSink)
	a.want("drain wait", 1, "For those of the removed sink strict, pass --sink-name strict")
	a.want("deadletter list", 0, leftOut)
	a.want("deadletter requeue --all", 1, leftOut)
	a.Stop()
	a.want("deadletter drop --all --yes", 1, leftOut)
	a.want("deadletter drop --all --yes --sink-name strict", 0, "1 dead letter dropped")
	a.run("deadletter drop --all --yes", 0)
}

func TestOnlyAnAdminAddressThatTheUserHasSetMustBeFree(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	w := launchtest.NewWeir(t, filepath.Join(t.TempDir(), "data"), "WEIR_ADMIN="+taken.Addr().String())
	p := launchtest.Start(t, w.Command("run"))
	if status := p.AwaitExit(); status != 1 || !strings.Contains(p.Log.String(), "admin.listen") {
		t.Errorf("exit status %d: %s", status, p.Log)
	}
}

func TestAWaitFailsUntilTheOperatorHasDealtWithWhatIsMissing(t *testing.T) {
	testtier.Smoke(t)
	t.Parallel()
	a := newOwnAPI(t)
	a.startWith(typedSink + "payload = 'json'\n")
	a.push("text\n{}")
	a.want("drain wait", 1, "except 1 dead letter weir: To see why, run weir deadletter list")
	a.run("deadletter drop --all --yes", 0)
	a.want("drain wait", 0, "everything is delivered")

	a.run("drain pause", 0)
	a.push("{}\n{}")
	a.run("drain discard --yes", 0)
	a.want("drain wait", 1, "discarded 2 records. weir: Once you have dealt with the loss, run weir acknowledge")
	a.run("acknowledge", 0)
	a.run("drain wait", 0)
}

func TestAReplayFailsIfNobodyWillDeliverWhatItLeavesOut(t *testing.T) {
	t.Parallel()
	const config = "wab.retention = '1h'\n" + typedSink + "payload = 'json'\n"
	a := newOwnAPI(t)
	a.failWith.Store(http.StatusServiceUnavailable)
	a.startWith(config)
	a.push("{}\n{}")
	a.run("replay --since all", 0)
	a.want("replay --since all --strict", 1, "left out 2 undelivered records (--strict)")
	a.Stop()
	a.want("replay --since all", 1, "left out 2 undelivered records, and no daemon is running")

	a.failWith.Store(0)
	a.Start()
	a.push("text\n{}")
	a.AwaitStatus("a dead letter", func(st launch.Status) bool { return st.Dead.Records == 1 && st.Settled() })
	a.want("replay --since all", 1, "left out 1 dead letter, which the daemon does not retry")
	a.run("deadletter drop --all --yes", 0)
	a.want("replay --since all", 0, "replayed 3 records")
}

func TestAReloadFailsIfItLeavesASettingUnapplied(t *testing.T) {
	t.Parallel()
	a := newOwnAPI(t)
	a.failWith.Store(http.StatusServiceUnavailable)
	a.startWith(typedSink)
	a.configure("wab.shards = 2\n" + strings.Replace(typedSink, "/events", "/moved", 1))
	a.want("reload", 1, "has not applied 1 setting: restart weir, or undo the change of wab.shards")
	a.want("reload --json", 1, `"wab.shards"`)
	if err := a.Admin.Call(t.Context(), http.MethodPost, "/api/v1/reload", nil); err != nil {
		t.Errorf("the API: %v", err)
	}
	a.push("a")
	a.run("drain wait", 0) // The new URL is in use.
	weirtest.WriteFile(t, a.config, strings.ReplaceAll(typedSink, "URL", a.url))
	a.run("reload", 0)
}

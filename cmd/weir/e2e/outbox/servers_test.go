//go:build servers && linux

package outbox

import (
	"net/http"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/sources/outboxsource"
)

func TestTheRelayFollowsAFailoverBetweenSeveralHosts(t *testing.T) {
	t.Parallel()
	program := launchtest.Build(t, "cmd/weir")
	primary := pgtest.Start(t, "fsync = off\n")
	primary.Exec("CREATE ROLE relay LOGIN PASSWORD '"+pgtest.Password+"'",
		outboxsource.SetupSQL(outboxsource.Options{}, "relay"))
	standby := primary.Standby()
	node, err := launch.NewWeir(program, filepath.Join(t.TempDir(), "w"), "[sink]\ntype = 'discard'")
	if err != nil {
		t.Fatal(err)
	}
	hosts := standby.Address + "," + primary.Address
	node.Env = []string{
		"WEIR_SOURCE_OUTBOX_URL=postgres://relay:" + pgtest.Password + "@" + hosts + "/weir",
		"WEIR_SOURCE_OUTBOX_DONE=delete",
	}
	defer node.Close()
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	await := func(what string, isWanted func(*outboxsource.Status) bool) {
		launchtest.Until(t, what, func() bool {
			var st admin.Status
			err := node.Admin().Call(t.Context(), http.MethodGet, "/api/v1/status", &st)
			return err == nil && isWanted(st.Sources[1].Outbox)
		})
	}
	const insert = `INSERT INTO outbox (payload) VALUES ('{}')`
	primary.Exec(insert)
	await("the primary's row", func(o *outboxsource.Status) bool { return o.FinishedRows == 1 })
	primary.Stop()
	await("a failure", func(o *outboxsource.Status) bool { return o.Role == outboxsource.RoleFailing })
	standby.Exec("SELECT pg_promote()", "DELETE FROM outbox", insert)
	await("the standby's row", func(o *outboxsource.Status) bool { return o.FinishedRows == 2 && o.Terms > 1 })
	if log := node.Log.String(); hasText(pgtest.Password)(log) {
		t.Errorf("the password is in the log output:\n%s", log)
	}
}

// Another weir may have delivered newer rows since, so the copies of a removed or renamed source must not be sent.
func TestTheCopiesOfARemovedSourceAreWithdrawn(t *testing.T) {
	t.Parallel()
	s := newSite(t, startCluster(t), "")
	s.endpoint.AnswerAll(http.StatusServiceUnavailable)
	s.insert(10, "e", "i")
	a := s.start(brief)
	a.await("the copies", func(o outboxsource.Status) bool { return o.ReadRows == 10 })
	s.must(a.Kill())
	s.endpoint.AnswerAll(http.StatusOK)
	plain, err := launch.NewWeir(launchtest.Build(t, "cmd/weir"), t.TempDir(), "[sink]\n"+s.app.HTTPSink(""))
	s.must(err)
	plain.Data = a.Data
	plain.Env = []string{"WEIR_DATA_DIR=" + a.Data}
	defer plain.Close()
	s.must(plain.Start())
	_, err = plain.Run(nil, "drain", "wait")
	s.must(err)
	s.must(plain.Stop())
	s.start(brief)
	s.settleWithoutDuplicates()
}

//go:build servers && linux

package outbox

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/sources/outboxsource"
)

func TestWaitsAndExits(t *testing.T) {
	strictExit := []string{"WEIR_FAIL_IF_UNDELIVERED=true", "WEIR_DELIVER_BEFORE_EXIT=1h"}
	runAll(t, map[string]func(*site){
		"a wait covers the rows that no poll has seen": func(s *site) {
			a := s.start(settings{Source: deleting + "poll = '1h'"})
			a.await("the first poll", func(o outboxsource.Status) bool { return o.PollSeconds > 0 })
			s.insert(3, "e", "i")
			s.wantText(a.run("drain", "wait"), "everything is delivered")
			s.wantEqual("requests and rows", []any{len(s.endpoint.Accepted()), s.sql("SELECT count(*) FROM outbox")}, "[3 [0]]")
		},
		"a wait ends although later rows fail": func(s *site) {
			s.insert(3, "e", "i")
			s.sql("INSERT INTO weir_leases VALUES ('public.outbox', 'another', 'infinity')")
			standby := s.start(settings{})
			standby.awaitRole(outboxsource.RoleStandby)
			wait := standby.startWait()
			wait.AwaitText(wait.Log, hasText("still waiting for at least 3 rows"))
			s.insert(1, "later", "1")
			s.sql("DELETE FROM outbox WHERE payload->>'e' LIKE 'e%'") // as the other weir would
			s.wantEqual("exit status", wait.AwaitExit(), 0)
		},
		"a dead row fails only a strict wait, and keeps a standby waiting": func(s *site) {
			s.sql("INSERT INTO outbox (aggregate) VALUES (99)")
			s.insert(100, "e", "i % 20")
			a := s.start(settings{})
			s.wantText(a.fail("drain", "wait"), "everything is delivered, except 1 dead letter")
			s.wantEqual("rows", s.sql("SELECT count(*) FROM outbox"), "[1]")
			s.wantText(a.fail("drain", "wait", "--strict"), "1 dead letter")
			b := s.start(settings{})
			b.awaitRole(outboxsource.RoleStandby)
			s.wantText(b.fail("drain", "wait", "--timeout", "1ms"), "at least 1 row", "only the weir that relays")
		},
		"a wait does not take a hidden table for an empty one": func(s *site) {
			a := s.start(settings{Source: deleting + "poll = '1h'"})
			a.awaitRole(outboxsource.RoleRelaying)
			s.sql("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
			s.wantText(a.fail("drain", "wait", "--timeout", "1ms"), "row security")
		},
		"copies that hang or are dead are not undelivered at exit": func(s *site) {
			s.sql("INSERT INTO outbox (aggregate) VALUES (99)")
			a := s.start(settings{Env: append(slices.Clip(strictExit), "WEIR_SHUTDOWN_TIMEOUT=4s")})
			a.awaitDead(1)
			s.hang()
			s.insert(100, "e", "i % 20")
			s.awaitRequest()
			s.must(a.Stop())
			s.wantText(a.Log.String(), "records_remaining=0 dead_letters=0")
			s.wantEqual("rows and leases", s.sql("SELECT count(*) FROM outbox UNION ALL SELECT count(*) FROM weir_leases "+
				"WHERE name = 'public.outbox'"),
				"[101 0]")
		},
		"a pushed record among paused copies is undelivered at exit": func(s *site) {
			s.endpoint.AnswerAll(http.StatusServiceUnavailable)
			a := s.start(settings{Env: strictExit})
			a.run("drain", "pause")
			s.insert(100, "e", "i % 20")
			a.await("the copies", func(o outboxsource.Status) bool { return o.ReadRows == 100 })
			_, err := a.Run([]byte("{}\n"), "push")
			s.must(err)
			if a.Stop() == nil {
				s.Error("the exit status is 0")
			}
			s.wantText(a.Log.String(), "records_remaining=1 dead_letters=0")
		},
	})
}

func (r relay) startWait() *launchtest.Process {
	return launchtest.Start(r.site, r.Command("drain", "wait"))
}

func hasText(part string) func(string) bool {
	return func(text string) bool { return strings.Contains(text, part) }
}

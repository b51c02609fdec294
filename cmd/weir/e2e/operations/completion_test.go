//go:build linux

package operations

import (
	"net/http"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

func (s *site) untilCondition(name string) {
	s.t.Helper()
	s.until(name, func(st admin.Status) bool { return hasCondition(&st, name) })
}

// expire loses 100 records of sink a.
func (s *site) expire() {
	s.drain = `max_age = "1s"`
	s.answer("a", http.StatusServiceUnavailable)
	s.start()
	s.push("socket", "good", 100, 0)
	s.giveUp("a")
	s.until("the expiry", func(st admin.Status) bool { return st.Sinks[0].Balance.Causes.Expired == 100 })
}

func TestWaitExitStatusAndLastLineAgree(t *testing.T) {
	for name, c := range map[string]struct {
		cause func(*site)
		left  string // in the last line; empty if delivery is complete
	}{
		"delivered":    {func(s *site) { s.start(); s.push("socket", "good", 100, 0) }, ""},
		"expired":      {(*site).expire, "records_lost=100 losses=expired"},
		"acknowledged": {func(s *site) { s.expire(); s.run("acknowledge") }, ""},
		"lost by a renamed sink": {func(s *site) {
			s.expire()
			s.Stop()
			s.sinks = map[string][]string{"b": nil}
			s.start()
		}, "records_lost=100 losses=removed_sink_losses"},
		"skipped": {func(s *site) {
			s.extra["a"] = "when_full = 'skip_oldest'\nmax_backlog_bytes = '256KiB'"
			s.answer("a", http.StatusServiceUnavailable)
			s.start()
			s.fill()
			s.untilCondition("over_limit")
			s.answer("a", 0)
		}, "losses=over_limit"},
		"discarded": {func(s *site) {
			s.start()
			s.run("drain pause")
			s.push("socket", "good", 7, 0)
			s.run("drain discard --yes")
		}, "records_lost=7 losses=discarded"},
		"dead": {func(s *site) { s.start(); s.makeDeadLetters(3) }, "dead_letters=3"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, map[string][]string{"a": nil})
			s.top = "fail_if_undelivered = true"
			c.cause(s)
			complete := c.left == ""
			s.expect(complete, "drain wait")
			s.expect(complete, "drain wait --strict")
			status := s.Stop()
			log := s.Log.String()
			last := log[strings.LastIndex(log, "stopped"):]
			wantZero := complete || name == "discarded" // a script may discard the rest in order to stop cleanly
			if (status == 0) != wantZero || !strings.Contains(last, c.left) {
				t.Errorf("exit status %d after %q, want %q", status, last, c.left)
			}
		})
	}
}

// makeDeadLetters gives the first sink n dead letters, and returns their names.
func (s *site) makeDeadLetters(n int) []string {
	names := s.push("socket", "bad", n, 0)
	s.until("the dead letters", func(st admin.Status) bool {
		s.push("socket", "good", 1, 0) // a rejection is final only while the sink accepts other records
		return st.Sinks[0].DeadLetters.Final == int64(n)
	})
	return names
}

func TestAWaitCoversRequeuedRecordsUntilTheyAreTried(t *testing.T) {
	t.Parallel()
	s := newSite(t, map[string][]string{"default": nil})
	s.start()
	names := s.makeDeadLetters(5)
	s.run("deadletter requeue --all")
	s.expect(false, "drain wait", "except") // they were tried, and keep failing

	s.run("drain pause") // it stands for whatever delays the attempt, such as the scan of a large queue
	s.run("deadletter requeue --all")
	s.expect(false, "drain wait", "paused, with 5 records undelivered")
	s.mu.Lock()
	s.lenient = true
	s.mu.Unlock()
	s.run("drain resume")
	s.run("drain wait")
	for _, name := range names {
		if !s.has("default", name) {
			t.Errorf("the wait ended without %q", name)
		}
	}
}

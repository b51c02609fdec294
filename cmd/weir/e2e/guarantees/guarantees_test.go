//go:build servers && linux

package guarantees

import (
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

// many is more than the requests in flight need, so a source that reads only those fails.
const many = 10_000

func TestNoKeyDelaysAnother(t *testing.T) {
	forEachWay(t, func(t *trial) {
		api := t.addSink("api", t.ordered())
		api.answerWith(func(event) int {
			<-time.After(20 * time.Millisecond) // the endpoint's own work
			return http.StatusOK
		})
		others := events(many, 20, twentyKeys)
		t.enter(t, append(events(0, many, oneKey("import")), others...))
		t.await("the other keys", func() bool { return api.has(others) })
		if got := len(api.got()); got > many/2 {
			t.Errorf("the other keys have waited for %d events of the import", got)
		}
		t.wantOnceAndInOrder(api)
	})
}

func TestNoSinkDelaysAnother(t *testing.T) {
	forEachWay(t, func(t *trial) {
		fast := t.addSink("fast", "http.format = 'ndjson'")
		slow := t.addSink("slow", "drain.request_rate_limit = 5")
		all := events(0, many, twentyKeys)
		t.enter(t, all)
		t.await("all events at the fast sink", func() bool { return fast.has(all) })
		if got := len(slow.got()); got > many/2 {
			t.Errorf("the fast sink has waited for %d events of the slow one", got)
		}
	})
}

func TestAGracefulRestartRepeatsNothing(t *testing.T) {
	forEachWay(t, func(t *trial) {
		healthy, down := t.addSink("healthy", t.ordered()), t.addSink("down", t.ordered())
		down.answerAll(http.StatusServiceUnavailable)
		all := events(0, 200, twentyKeys)
		t.enter(t, all)
		t.await("all events at the healthy sink", func() bool { return healthy.has(all) })
		for range 2 {
			t.replace()
			t.awaitSink(1, "the backlog", func(s *admin.SinkState) bool { return s.Balance.Waiting > 0 })
			t.awaitSink(0, "no backlog", func(s *admin.SinkState) bool { return s.Balance.Waiting == 0 })
		}
		down.answerAll(http.StatusOK)
		t.run(nil, "drain", "wait", "--strict")
		if !down.has(all) {
			t.Errorf("the other sink has only %d events", len(down.got()))
		}
		t.wantOnceAndInOrder(healthy)
		t.wantOnceAndInOrder(down)
	})
}

func TestABadRecordBlocksNothing(t *testing.T) {
	forEachWay(t, func(t *trial) {
		api := t.addSink("api", "")
		api.answerWith(func(e event) int {
			return map[string]int{"rejected": 400, "fails": 500, "good": 200}[e.Key]
		})
		good := events(2, 300, oneKey("good"))
		t.enter(t, slices.Concat(events(0, 1, oneKey("rejected")), events(1, 1, oneKey("fails")), good))
		t.await("the good events", func() bool { return api.has(good) })
		t.awaitSink(0, "the two that are kept", func(s *admin.SinkState) bool {
			return s.Balance.Waiting+s.Balance.Parked+s.Balance.Dead == 2
		})
	})
}

func TestEachKeyKeepsItsOrderThroughFailuresAndARestart(t *testing.T) {
	forEachWay(t, func(t *trial) {
		api := t.addSink("api", t.ordered())
		var requests atomic.Int64
		var isRestarted atomic.Bool
		api.answerWith(func(event) int {
			n := requests.Add(1)
			if n%50 == 0 || n > 200 && !isRestarted.Load() {
				return http.StatusServiceUnavailable
			}
			return http.StatusOK
		})
		all := events(0, 400, twentyKeys)
		t.enter(t, all)
		t.await("the outage", func() bool { return requests.Load() > 200 })
		t.replace()
		isRestarted.Store(true)
		t.await("all events", func() bool { return api.has(all) })
		t.wantOnceAndInOrder(api)
	})
}

func TestADeadLetterStaysDeadUntilItIsRequeued(t *testing.T) {
	forEachWay(t, func(t *trial) {
		api := t.addSink("api", "http.header_fields = { X-Type = '{.type}' }")
		lacksType, good := []event{{Key: "bad"}}, events(1, 20, twentyKeys)
		t.enter(t, slices.Concat(lacksType, good))
		isSettled := func(s *admin.SinkState) bool { return s.Balance.Dead == 1 && s.Balance.Waiting == 0 }
		t.await("the good events", func() bool { return api.has(good) })
		t.awaitSink(0, "the dead letter", isSettled)

		t.sinks[0] = strings.Replace(t.sinks[0], "{.type}", "{.type|none}", 1) // an attempt would now succeed
		t.replace()
		t.awaitSink(0, "the dead letter after the restart", isSettled)
		list, err := t.weir.Run(nil, "deadletter", "list")
		if t.must(err); api.has(lacksType) || !strings.Contains(list, "{.type}") {
			t.Fatalf("the letter has been sent, or has lost its reason:\n%s", list)
		}
		t.run(nil, "deadletter", "requeue", "--all")
		t.await("the requeued event", func() bool { return api.has(lacksType) })
		t.wantOnceAndInOrder(api)
	})
}

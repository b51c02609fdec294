package order

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/weida/wire"
)

// After a pause of the process, its timers are overdue, but what they wait for may be waiting to be read.

func TestAPauseDoesNotEndTheWaitForABody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		isRead := make(chan struct{})
		ticks := make(chan time.Time, 1)
		go func() {
			time.Sleep(time.Minute)
			ticks <- time.Now()
			synctest.Wait()
			close(isRead)
		}()
		if !awaitBody(isRead, ticks) {
			t.Error("one late tick let later messages pass")
		}
	})
}

func TestAStalledBodyIsPassedAfterASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if isRead := AwaitBody(nil); isRead || time.Since(began) != time.Second {
			t.Errorf("got %v after %v", isRead, time.Since(began))
		}
	})
}

func TestAPauseDoesNotEndTheWaitForAPredecessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Sequencer
		q.Init(wire.Guarantees{Ordering: wire.OrderReassemble}, Limits{OutOfOrder: true, Scopes: 1, Held: 8})
		q.Arrive(Scope{Path: "/q"}, 1, Arrival{})
		time.Sleep(time.Minute)
		calls := 0
		for q.ClaimTimer() {
			q.Expire()
			calls++
		}
		if waited := time.Duration(calls) * JoinTimeout; waited != time.Second {
			t.Errorf("the transfer was released after %v in which the process ran", waited)
		}
	})
}

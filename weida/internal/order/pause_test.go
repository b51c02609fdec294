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
		first, _ := new(Line).Join(nil, nil)
		first.IsReading.Store(true)
		ticks := make(chan time.Time, 1)
		go func() {
			time.Sleep(time.Minute)
			ticks <- time.Now()
			synctest.Wait()
			first.Leave()
		}()
		if !first.await(ticks, nil) {
			t.Error("one late tick let later messages pass")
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

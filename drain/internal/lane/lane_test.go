package lane

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func at(index int) wab.Position { return wab.Position{Segment: 1, Index: uint64(index)} }

// run returns n records from that index on.
func run(from, n int) (l source.List) {
	for i := from; i < from+n; i++ {
		r := record.Record{Payload: []byte("x")}
		r.Index = uint64(i)
		l.Records = append(l.Records, r)
		l.Spans = append(l.Spans, wab.Range{From: at(i), To: at(i + 1)})
	}
	return l
}

// driver sends one record through a lane again and again. Answers take no time.
type driver struct {
	*Lane
	now     time.Time
	calls   uint64
	history blame.History
}

func newDriver(rule order.Rule) *driver {
	waits := pace.Waits{Least: 2 * time.Second, Most: 8 * time.Second, Hold: time.Minute, Jitter: func() float64 { return 0.5 }}
	sender := send.New(sinks.Discard{}, route.New(sinks.Abilities{}, route.Config{}), send.Config{Waits: waits})
	lanes := NewSet(0, sender, func() int { return 0 })
	return &driver{Lane: lanes.Of(route.Stream{Rule: rule}), now: time.Unix(1e9, 0)}
}

func (d *driver) call() send.Result {
	d.calls++
	permit := &pace.Permit{Number: d.calls, Started: d.now}
	d.CallStarted(permit, d.history)
	d.CallEnded(permit)
	return send.Result{Permit: permit, Ended: d.now, Outcomes: make([]sinks.Outcome, 1)}
}

// fail makes a call fail, and waits for the pause that follows.
func (d *driver) fail(class blame.Class) (fate blame.Fate, pause time.Duration) {
	f := send.Failure{Answer: blame.Answer{Class: class, Status: 1}, Records: []int{0}}
	verdict, _ := d.Failed(Request{Sent: run(1, 1), History: d.history}, f, d.call())
	d.history = verdict.History
	if again, ok := d.backoff.Ask(d.now); !ok {
		pause = again.Sub(d.now)
	}
	d.now = d.now.Add(pause)
	return verdict.Fate, pause
}

func TestThePauseDependsOnWhoIsAtFault(t *testing.T) {
	for class, want := range map[blame.Class]struct {
		pause  time.Duration // after the second failure
		fate   blame.Fate
		health send.Health
	}{
		blame.Failed:   {2 * time.Second, blame.Retry, send.Health{State: send.Retrying, Trouble: send.Outage}},
		blame.Denied:   {time.Minute, blame.Retry, send.Health{State: send.Held, Trouble: send.Denied}},
		blame.Rejected: {0, blame.Park, send.Health{State: send.Delivering, Trouble: send.BadRecords}},
	} {
		d := newDriver(order.Rule{})
		d.fail(class)
		if fate, pause := d.fail(class); fate != want.fate || pause != want.pause || d.Health() != want.health {
			t.Errorf("class %d: fate %d, pause %v, %+v, want %+v", class, fate, pause, d.Health(), want)
		}
	}
}

func TestAProbeExcludesOtherCallsAndItsSuccessEndsTheBackoff(t *testing.T) {
	d := newDriver(order.Rule{})
	wantPhase := func(want ProbePhase) {
		t.Helper()
		if _, maySend := d.Ask(d.now); d.ProbePhase() != want || maySend != (want == NoProbe) {
			t.Fatalf("phase %d, want %d; the lane may send: %v", d.ProbePhase(), want, maySend)
		}
	}
	for range 4 {
		wantPhase(NoProbe)
		d.fail(blame.Failed)
	}
	wantPhase(ProbeDue)
	d.ChooseProbe(5, at(7))
	wantPhase(ProbeUnderWay)
	d.ProbeRead(run(2, 1))
	wantPhase(ProbeLoaded)
	v := d.call()
	wantPhase(ProbeUnderWay)
	v.Delivered = 1
	d.ProbeEnded(v, at(2), false)
	findings := d.Accepted(v, blame.History{}, at(3), true)
	wantPhase(NoProbe)
	if !findings.OutageEnded || d.BackingOff() || d.HighestAcked() != at(3) {
		t.Errorf("%+v; backing off: %v; acknowledged up to %v", findings, d.BackingOff(), d.HighestAcked())
	}
}

func TestANewRecordEndsAHoldUnlessItMustNotOvertake(t *testing.T) {
	for rule, want := range map[order.Rule]bool{{}: true, {Key: order.Shard, Patience: order.Unlimited}: false} {
		d := newDriver(rule)
		look := d.now.Add(order.Transient)
		d.fail(blame.Denied)
		d.ChooseProbe(0, at(2))
		d.Watch(func() wab.Position { return at(2) }, true, look)
		if _, ok := d.Ask(look); ok {
			t.Errorf("%+v: the hold ends without a new record", rule)
		}
		look = look.Add(order.Transient)
		d.Watch(func() wab.Position { return at(3) }, true, look)
		if _, got := d.Ask(look); got != want {
			t.Errorf("%+v: the hold ends: %v, want %v", rule, got, want)
		}
	}
}

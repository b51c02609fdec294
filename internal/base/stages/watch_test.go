package stages

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
)

// rig is a watch with a clock of its own.
type rig struct {
	Watch
	now time.Time
}

func newRig() *rig { return &rig{now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)} }

func (r *rig) add(kind Kind, work Work) *Work {
	r.Add(ID{Kind: kind}, func() Work { return work })
	return &work
}

func (r *rig) run(d time.Duration) (changed []Stall) {
	for range d / beat.Interval {
		r.now = r.now.Add(beat.Interval)
		changed = append(changed, r.Look(r.now)...)
	}
	return changed
}

func TestAStallBeginsAtTheLimitAndEndsWithAnyProgress(t *testing.T) {
	for kind := range Kinds {
		for _, linger := range []time.Duration{0, time.Hour} {
			r := newRig()
			work := r.add(kind, Work{Waiting: true, Linger: linger, Subject: "app.log"})
			due := r.now.Add(beat.Interval + linger)
			if early := r.run(linger + kind.Limit()); len(early) > 0 {
				t.Errorf("%v: before the limit: %v", kind, early)
			}
			want := Stall{ID: ID{Kind: kind}, Period: Period{From: due}, Subject: "app.log"}
			if got := r.run(beat.Interval); len(got) != 1 || got[0] != want {
				t.Errorf("%v: at the limit: got %v, want %v", kind, got, want)
			}
			if again := r.run(time.Hour); len(again) > 0 {
				t.Errorf("%v: reported again: %v", kind, again)
			}
			work.Finished++
			if got := r.run(beat.Interval); len(got) != 1 || got[0].Lasts() {
				t.Errorf("%v: after progress: %v", kind, got)
			}
		}
	}
}

func TestIdleExplainedAndSlowStagesAreNotStalled(t *testing.T) {
	r := newRig()
	r.add(Commit, Work{})
	r.add(Drain, Work{Waiting: true, Explained: true})
	slow := r.add(Source, Work{Waiting: true})
	for range 200 {
		slow.Finished++
		if got := r.run(Source.Limit()); len(got) > 0 {
			t.Fatal(got)
		}
	}
}

func TestOnlyTheCauseOfSeveralStallsIsReported(t *testing.T) {
	r := newRig()
	r.add(Source, Work{Waiting: true})
	r.add(Commit, Work{Waiting: true})
	disk := r.add(Disk, Work{Waiting: true})
	if got := r.run(time.Hour); len(got) != 1 || got[0].Kind != Disk {
		t.Errorf("while the disk hangs: %v", got)
	}
	disk.Waiting = false
	if got := r.run(Commit.Limit()); len(got) != 1 || got[0].Lasts() {
		t.Errorf("just after the disk's return: %v", got)
	}
	if got := r.run(time.Hour); len(got) != 1 || got[0].Kind != Commit {
		t.Errorf("if the commit does not recover: %v", got)
	}
}

func TestASuspensionIsNoStall(t *testing.T) {
	r := newRig()
	r.add(Disk, Work{Waiting: true})
	r.run(2 * beat.Interval)
	want := Period{From: r.now, To: r.now.Add(time.Hour)}
	r.now = want.To
	if got := r.Report(r.now).Suspended; got != want {
		t.Errorf("got the suspension %v, want %v", got, want)
	}
	if got := r.run(beat.Interval); len(got) > 0 {
		t.Error(got)
	}
}

// Callers keep arriving at a disk that hangs, and none of them returns.
func TestWorkThatOnlyBeginsIsNoProgress(t *testing.T) {
	r := newRig()
	var calls Counter
	r.Add(ID{Kind: Disk}, calls.Work)
	var changed []Stall
	for range 1 + Disk.Limit()/beat.Interval {
		calls.Begin()
		changed = append(changed, r.run(beat.Interval)...)
	}
	if len(changed) != 1 || !changed[0].Lasts() {
		t.Errorf("calls that pile up give %v, want one stall", changed)
	}
}

func TestACounterShowsEachEndAndStepAsProgress(t *testing.T) {
	var calls Counter
	for i, step := range []struct {
		do   func()
		want Work
	}{
		{calls.Begin, Work{Waiting: true}},
		{calls.Begin, Work{Waiting: true}},
		{calls.Step, Work{Waiting: true, Finished: 1}},
		{calls.End, Work{Waiting: true, Finished: 2}},
		{calls.End, Work{Finished: 3}},
	} {
		step.do()
		if got := calls.Work(); got != step.want {
			t.Errorf("after step %d: got %+v, want %+v", i, got, step.want)
		}
	}
}

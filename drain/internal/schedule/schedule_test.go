package schedule

import (
	"slices"
	"strings"
	"testing"
	"time"
)

var epoch = time.Unix(1e9, 0)

func keys(entries []*Entry[string]) (text string) {
	for _, e := range entries {
		text += e.Key
	}
	return text
}

func TestWhatAFailureChanges(t *testing.T) {
	now := epoch.Add(24 * time.Hour)
	justAccepted := Success{Start: now.Add(-time.Second), End: now}
	for name, c := range map[string]struct {
		reason  Reason
		strikes int
		failure Failure
		want    Change
		pause   time.Duration
	}{
		"an outage":               {failure: Failure{Rejected: true}, want: Unchanged, pause: time.Hour},
		"an old success":          {failure: Failure{Rejected: true, LastSuccess: Success{epoch, epoch}}, pause: time.Hour},
		"a rejection":             {failure: Failure{Rejected: true, LastSuccess: justAccepted}, want: Final},
		"a doubted rejection":     {failure: Failure{Rejected: true, Doubted: true, LastSuccess: justAccepted}, want: Updated, pause: time.Second},
		"a third strike":          {strikes: 2, failure: Failure{LastSuccess: justAccepted}, want: Updated, pause: 16 * time.Second},
		"the last strike":         {strikes: lastStrike, failure: Failure{LastSuccess: justAccepted}, want: Final},
		"throttling":              {failure: Failure{Throttled: true, LastSuccess: justAccepted}, want: Unchanged},
		"a flaky endpoint":        {failure: Failure{Flaky: true, LastSuccess: justAccepted}, want: Unchanged},
		"the first after requeue": {reason: Requeued, strikes: 9, failure: Failure{Rejected: true, LastSuccess: justAccepted}, want: Updated, pause: time.Second},
	} {
		var q Queue[string]
		q.Add(&Entry[string]{Reason: c.reason, Parked: Parked{Failed: epoch, Strikes: c.strikes}})
		c.failure.Start, c.failure.End = now, now
		got := q.Failed(q.Take(1, now)[0], c.failure)
		due, waits := q.Due()
		if got != c.want || waits != (got != Final) || waits && due.Sub(now) != c.pause {
			t.Errorf("%s: got change %d and a pause of %v, want %d and %v", name, got, due.Sub(now), c.want, c.pause)
		}
	}
}

func TestWhatBringsAParkedRecordForward(t *testing.T) {
	now := epoch.Add(time.Millisecond)
	type queue = *Queue[string]
	type entry = *Entry[string]
	for name, c := range map[string]struct {
		event func(queue, entry)
		due   string
		left  int
	}{
		"nothing":             {func(queue, entry) {}, "", 1},
		"a later success":     {func(q queue, _ entry) { q.Accepted(Success{now, now}) }, "a", 1},
		"an earlier success":  {func(q queue, _ entry) { q.Accepted(Success{epoch.Add(-1), now}) }, "", 1},
		"a success elsewhere": {func(q queue, _ entry) { q.AcceptedElsewhere(Success{now, now}) }, "a", 1},
		"a requeue":           {queue.Requeue, "a", 1},
		"its removal":         {queue.Remove, "", 0},
		"its eviction":        {func(q queue, e entry) { q.Evict(e) }, "", 0},
	} {
		var q Queue[string]
		e := &Entry[string]{Key: "a", Parked: Parked{Failed: epoch}}
		q.AddFailed(e, epoch)
		c.event(&q, e)
		if due := keys(q.Peek(9, now)); due != c.due || q.Len() != c.left {
			t.Errorf("after %s, %q is due, of %d", name, due, q.Len())
		}
	}
}

func TestSpilledRecordsKeepTheirOrder(t *testing.T) {
	var q Queue[string]
	for _, key := range []string{"a", "b", "c"} {
		q.AddInOrder(&Entry[string]{Key: key, Reason: Spilled})
	}
	q.Failed(q.Take(1, epoch)[0], Failure{Start: epoch, End: epoch, Patience: time.Minute})
	for _, want := range []string{"abc", "bc", "c"} {
		next := q.Take(1, epoch)
		if keys(next) != want[:1] || q.Spilled() != len(want) || !q.InOrder() {
			t.Fatalf("got %q of %d, want the first of %q", keys(next), q.Spilled(), want)
		}
		q.Delivered(next[0])
	}
	if _, waits := q.Due(); waits {
		t.Error("a delivered record still waits")
	}
}

func TestADoubtRequeuesOnlyRecentRejections(t *testing.T) {
	var d Doubt[string]
	now := epoch.Add(doubtTime)
	d.Final("old", epoch)
	d.Final("recent", now)
	if got := d.ToRequeue(now); got != nil || d.Active(now) {
		t.Errorf("without a doubt: %q", got)
	}
	d.Raise(now)
	if got := d.ToRequeue(now); !slices.Equal(got, []string{"recent"}) || !d.Active(now) || d.Active(now.Add(doubtTime)) {
		t.Errorf("with a doubt: %q", got)
	}
}

// In a trace, each record is sent a minute after the last, and then fails (-), is accepted (+) or is dropped (x).
func TestALineProbesPastItsFirstRecord(t *testing.T) {
	for trace, stillInOrder := range map[string]bool{
		"a- a- b- a- c- a-": false,
		"a- a- b+ c+":       false,
		"a- a- bx a- c-":    true,
		"a- a- b- a+ b- b-": true,
	} {
		var q Queue[string]
		for _, key := range []string{"a", "b", "c"} {
			q.AddInOrder(&Entry[string]{Key: key})
		}
		now, left := epoch, 3
		for i, step := range strings.Fields(trace) {
			now = now.Add(time.Minute)
			e := q.Take(1, now)[0]
			if e.Key != step[:1] {
				t.Fatalf("%s: step %d sends %s", trace, i, e.Key)
			}
			switch step[1] {
			case '-':
				q.Failed(e, Failure{Start: now, End: now, Patience: time.Minute})
				continue
			case '+':
				q.Delivered(e)
			case 'x':
				q.Remove(e)
			}
			left--
		}
		if q.InOrder() != stillInOrder || q.Len() != left {
			t.Errorf("%s: %d records are left; in order: %t", trace, q.Len(), q.InOrder())
		}
	}
}

func TestTheLastSuccessIsTheAcceptedRequestThatStartedLast(t *testing.T) {
	var q Queue[string]
	latest := Success{Start: epoch.Add(time.Second)}
	q.Accepted(latest)
	q.Accepted(Success{Start: epoch})
	if q.LastSuccess() != latest {
		t.Errorf("got %v", q.LastSuccess())
	}
}

package retry

import (
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/schedule"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/internal/delivery/order"
)

// attempt is a call for letters.
type attempt struct {
	lane        *lane
	entries     []*entry
	letters     []*deadletter.Letter
	keys        []order.ID       // of the entries, in a lane with keys
	lastSuccess schedule.Success // of the lane, at the start
}

func (c attempt) batch() (batch source.List) {
	for _, letter := range c.letters {
		batch.Records = append(batch.Records, letter.Record)
	}
	return batch
}

// isPaidByRequeue reports whether a failure only shows that requeued letters are not repaired: the endpoint objects to
// them, or gives the answer that they were stored with. A backoff for each would delay the repaired letters after them.
// A letter that fails alone is parked, so a requeue pays for few failures of each.
func (c attempt) isPaidByRequeue(f send.Failure) bool {
	if f.Unsent || f.Class == blame.Throttled || f.Class == blame.TimedOut {
		return false
	}
	first := f.Records[0]
	isAsBefore := f.Status != 0 && f.Status == c.letters[first].Status
	return c.entries[first].Reason == schedule.Requeued && (f.Class.Objects() || isAsBefore)
}

// failedLetter counts an attempt at letter i of c, and returns it as a dead letter with its outcome.
func (x *index) failedLetter(c attempt, i int, v send.Result) deadletter.Letter {
	was, o := c.letters[i], v.Outcomes[i]
	unstored := x.letters[c.entries[i].Key].unstored + 1
	x.setUnstored(c.entries[i].Key, unstored)
	return deadletter.Letter{
		Record: was.Record, Shard: was.Shard, Reason: o.Reason, Status: o.Status, Attempts: was.Attempts + unstored,
		Died: v.Ended,
	}
}

func (x *index) setUnstored(ref deadletter.Ref, attempts int) {
	if letter, known := x.letters[ref]; known {
		letter.unstored = attempts
		x.letters[ref] = letter
	}
}

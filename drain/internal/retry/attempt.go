package retry

import (
	"github.com/weir-agent/weir/drain/deadletter"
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

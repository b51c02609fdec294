package retry

import (
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/schedule"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/internal/order"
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

// failedLetter counts an attempt at letter i, and returns it as a final letter with its outcome.
func (c attempt) failedLetter(i int, v send.Result) deadletter.Letter {
	was, o := c.letters[i], v.Outcomes[i]
	was.Attempts++
	return deadletter.Letter{
		Record: was.Record, Shard: was.Shard, Reason: o.Reason, Status: o.Status, Attempts: was.Attempts, Died: v.Ended,
	}
}

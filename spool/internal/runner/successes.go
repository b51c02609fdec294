package runner

import (
	"hash/crc32"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

const mostSuccesses = 4096 // 256 KiB of the journal

// A sequence names the records that keep an order among themselves. Two keys may share one, which only repeats calls.
type sequence uint32

const (
	unordered sequence = iota
	wholeQueue
)

func (r *Runner) sequenceOf(c *call) sequence {
	if r.options.Concurrency == 1 {
		return wholeQueue
	}
	key := c.key()
	if key == "" {
		return unordered
	}
	return max(sequence(crc32.ChecksumIEEE([]byte(key))), wholeQueue+1)
}

// noteSuccessLocked keeps the last successes in the journal. A goroutine that the function has started can kill the
// process after the call, and before the cursor is saved. The next start must not make that call again.
func (r *Runner) noteSuccessLocked(c *call) {
	r.journal.put(c.id(), note{state: succeeded, sequence: r.sequenceOf(c)})
	r.successes = append(r.successes, c.id())
	if len(r.successes) > mostSuccesses {
		r.journal.remove(r.successes[0])
		r.successes = r.successes[1:]
	}
}

// recallSuccess makes a success of an earlier run the result of its record.
func (r *Runner) recallSuccess(id record.ID, of sequence) {
	r.jobs[id] = &job{result: sinks.Outcome{Verdict: sinks.Delivered}}
	r.successes = append(r.successes, id)
	if of != unordered {
		r.recalled[of] = append(r.recalled[of], id)
	}
}

// repeatLaterLocked forgets the recalled successes that follow c in its sequence. The journal lacks some successes, so c
// may be a repeat, and the sequence must not end with it.
func (r *Runner) repeatLaterLocked(c *call) {
	if len(r.recalled) == 0 {
		return
	}
	of := r.sequenceOf(c)
	for _, id := range r.recalled[of] {
		j := r.jobs[id]
		awaitsItsTurn := j != nil && j.result.Verdict == sinks.Delivered && j.current == nil
		if awaitsItsTurn {
			j.result = sinks.Outcome{}
			r.journal.remove(id)
			r.forgetIfDoneLocked(id, j)
		}
	}
	delete(r.recalled, of)
}

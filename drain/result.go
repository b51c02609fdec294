package drain

import (
	"net/http"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// result groups the records of an attempt by what must happen to them next.
type result struct {
	delivered []record.Record
	retry     []record.Record     // Retry, Hold
	unsent    int                 // how many of retry were never sent
	rejected  []record.Record     // Split, or Reject without Isolated
	letters   []deadletter.Letter // Reject with Isolated
	worst     sinks.Outcome       // the outcome to report
	first     sinks.Outcome       // the first record's outcome
	retried   bool
	held      bool
	overload  bool
	wait      time.Duration // the longest Retry-After
}

// groupOutcomes builds the result of an attempt at p. If there is not exactly one valid outcome per
// record, it trusts none of them and returns false.
func groupOutcomes(p *piece, out []sinks.Outcome, now time.Time) (result, bool) {
	var v result
	if len(out) == 0 || len(out) != len(p.records) {
		return v, false
	}
	v.first = out[0]
	same := 0
	for ; same < len(out) && out[same].Verdict == sinks.Delivered; same++ {
	}
	if same == len(out) {
		v.delivered = p.records
		return v, true
	}
	for i := range out {
		o := &out[i]
		switch o.Verdict {
		case sinks.Delivered:
			v.delivered = collect(v.delivered, p.records, i)
			continue
		case sinks.Retry, sinks.Hold:
			v.retry = collect(v.retry, p.records, i)
			v.addRetry(o)
		case sinks.Split, sinks.Reject:
			if o.Verdict == sinks.Reject && o.Isolated {
				v.letters = append(v.letters, p.letter(p.records[i], *o, now))
			} else {
				v.rejected = collect(v.rejected, p.records, i)
			}
		default:
			return result{}, false
		}
		if v.worst.Verdict == sinks.Invalid || o.Verdict == sinks.Hold {
			v.worst = *o
		}
	}
	// A retry may wait a long time. Copy small remainders so they do not pin the whole batch's
	// payloads.
	for _, left := range []*[]record.Record{&v.retry, &v.rejected} {
		if len(*left) <= len(p.records)/2 {
			*left = slices.Clone(*left)
		}
	}
	return v, true
}

// collect appends all[i] to some, which is a subset of all[:i]. While the records are contiguous it
// reslices all instead of copying. That is the common case in an outage, when all records fail, or
// all but the first few.
func collect(some, all []record.Record, i int) []record.Record {
	from := i - len(some)
	if len(some) == 0 || &some[0] == &all[from] {
		return all[from : i+1 : i+1]
	}
	return append(some, all[i])
}

func (v *result) addRetry(o *sinks.Outcome) {
	v.wait = max(v.wait, o.RetryAfter)
	if o.Unsent {
		v.unsent++
	}
	if o.Verdict == sinks.Hold {
		v.held = true
		return
	}
	v.retried = true
	v.overload = v.overload || o.Status == http.StatusTooManyRequests || o.Status == http.StatusServiceUnavailable
}

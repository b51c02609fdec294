package lane

import "github.com/weir-agent/weir/drain/internal/blame"

// With send.Config.TriesOnArrival, a handler's refusal says nothing about the next record:
//
//	the request is                       its record    retries back off  first attempts
//	a retry                              is as blamed  yes               go on
//	one of the first keptRefusals        is as blamed  yes               go on
//	a further first attempt              is parked     as before         go on
//
// Only a retry leads to probes. They find no candidate while every record gets its first attempt, but the kept
// refusals and the records behind them can fill a small window.

// keptRefusals is how many refused records in a row stay in the window. Their retries find the end of an outage within
// one backoff. Further ones are parked, or they would fill the window and keep new records out.
const keptRefusals = 4

// handlerRefused notes a refusal, and reports whether the table parks its record although the verdict is a retry.
func (l *Lane) handlerRefused(f blame.Failure, v blame.Verdict) (parks bool) {
	l.watch = watch{}
	l.backoff.ForgetKeys()
	if isRetry := !f.History.Since.IsZero(); isRetry {
		l.probe.Consider(&l.classifier, f, v)
		return false
	}
	l.probe.cancel()
	if v.Fate != blame.Retry {
		return false
	}
	l.refusals++
	return l.refusals > keptRefusals
}

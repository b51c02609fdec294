package condition

import (
	"fmt"
	"time"

	"github.com/weir-agent/weir/internal/base/units"
)

// Advice follows from what the requests have shown:
//
//	evidence                                 the status says                 tuning advice
//	a slow upload makes progress             the rate of the link            none
//	requests are in flight, and none ends    that no request has returned    none
//	each request times out                   the same, with the timeout      none
//	a rate limit spaces the requests         the limit                       raise it
//	requests return                          that the endpoint is slow       timeout or concurrency

// silentAfter is the least time without an answer that is worth a mention.
const silentAfter = 10 * time.Second

const checkForWaits = "Check whether the endpoint waits for something, such as a lock, a standby or a hung mount"

// unanswered returns for how long requests have been in flight without any of them ending.
func (s sinkJudge) unanswered() time.Duration {
	if s.state.Requests.InFlight == 0 || s.AwaitedSince.IsZero() {
		return 0
	}
	return s.Now.Sub(s.AwaitedSince) - s.interruptedSince(s.AwaitedSince)
}

// isUploading reports whether a slow upload has made progress lately.
func (s sinkJudge) isUploading() bool {
	return s.state.Requests.InFlight > 0 && s.Now.Sub(s.LastUpload) < lateAfter
}

// uploadHint describes a slow link, or returns "".
func (s sinkJudge) uploadHint() string {
	if !s.isUploading() {
		return ""
	}
	rate := "slowly"
	if n := s.state.Requests.UploadBytesPerSecond; n > 0 {
		rate = "at " + units.RoundSize(n) + "/s"
	}
	return fmt.Sprintf("Records are being uploaded%s %s. The link is slow, or the endpoint reads slowly",
		s.named("to"), rate)
}

// silenceHint says that no request returns, or returns "". A handler may always take twice its usual time.
func (s sinkJudge) silenceHint() string {
	if s.unanswered() < max(silentAfter, 2*seconds(s.state.Requests.RecentSeconds)) || s.isUploading() {
		return ""
	}
	return "No request has returned " + s.since(s.AwaitedSince) + ". " + checkForWaits
}

// onlyTimesOut reports whether the endpoint has accepted nothing while the last request that timed out was overdue.
// A longer timeout would then be a guess.
func (s sinkJudge) onlyTimesOut() bool {
	last := s.state.Requests.LastTimeout
	return last != nil && s.lastAccepted().Before(last.Add(-s.Timeout/2))
}

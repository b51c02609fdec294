package condition

import (
	"fmt"
	"math"
	"time"

	"github.com/weir-agent/weir/internal/base/units"
)

// RequestSettings names the settings that decide a sink's requests.
type RequestSettings struct {
	Timeout        time.Duration
	TimeoutSetting string
	HasFloor       bool
	FloorSetting   string
	MaximumSetting string // "" if none can raise the maximum
}

// timeoutHint returns sentences and a space if requests have timed out lately, and otherwise "".
func (s sinkJudge) timeoutHint() string {
	last := s.state.Requests.LastTimeout
	// After a timeout, the next request waits for as long again, and then takes as long to time out.
	if last == nil || s.Now.Sub(*last) > 2*s.Timeout+badAfter {
		return ""
	}
	if own := s.lastInterruption(); last.After(own.From) && !last.After(own.To) {
		return ""
	}
	if s.isUploading() {
		return ""
	}
	if s.onlyTimesOut() {
		return fmt.Sprintf("No request has returned within %s (%s). %s. ", units.FormatDuration(s.Timeout),
			s.TimeoutSetting, checkForWaits)
	}
	if s.silenceHint() != "" {
		return ""
	}
	hint := fmt.Sprintf("Requests time out after %s. If the endpoint needs longer, raise %s. ",
		units.FormatDuration(s.Timeout), s.TimeoutSetting)
	if s.HasFloor {
		hint += "If they wait in its queue, lower " + s.FloorSetting + ". "
	}
	return hint
}

// concurrencyHint returns sentences to append if more concurrent requests could speed up delivery, and otherwise "".
func (s sinkJudge) concurrencyHint() string {
	r := s.state.Requests
	inFlight := units.Count(r.Limit, "concurrent request")
	switch {
	case !r.AtLimit, s.timeoutHint() != "":
		return ""
	case r.Limit < r.Maximum:
		return fmt.Sprintf(". Adaptive concurrency allows %s, to keep the latency low. If the endpoint scales by its "+
			"requests in flight, or has idle workers and no other senders, raise %s%s", inFlight, s.FloorSetting, s.floorThatKeepsUp())
	case s.MaximumSetting != "":
		return fmt.Sprintf(". The maximum is %s. If the endpoint can take more, raise %s", inFlight, s.MaximumSetting)
	}
	return ""
}

// floorThatKeepsUp returns the words that follow "raise SETTING". It returns "" if the value is unknown, or if the present
// concurrency already suffices, as it often does after an outage.
func (s sinkJudge) floorThatKeepsUp() string {
	r := s.state.Requests
	backlog := float64(s.state.Balance.Waiting)
	// The waiting records have arrived since the oldest one, which gives the rate of the input, also for a burst.
	inputRate := backlog / s.age().Seconds()
	// A floor stays after the backlog has gone, so a long backlog gets more time instead of a very high floor.
	catchUp := max(time.Minute, s.age()/10)
	neededRate := inputRate + backlog/catchUp.Seconds()
	needed := int(math.Ceil(neededRate * s.SecondsPerRecord))
	switch {
	case needed <= r.Limit:
		return ""
	case needed > r.Maximum:
		return fmt.Sprintf(" to the maximum of %d. To keep up and deliver the backlog in %s, weir would need about %d",
			r.Maximum, units.RoundTime(catchUp), needed)
	}
	return fmt.Sprintf(" to %d. That would keep up, and deliver the backlog in about %s", needed, units.RoundTime(catchUp))
}

// waitHint describes a pause that the endpoint has asked for, or returns "".
func (s sinkJudge) waitHint() string {
	r := s.state.Requests
	if r.WaitUntil == nil || s.state.Balance.Waiting+s.state.Balance.Parked == 0 {
		return ""
	}
	layout := "15:04"
	if r.WaitUntil.Sub(s.Now) < time.Minute {
		layout = time.TimeOnly
	}
	hint := "The endpoint" + s.named("of") + " asked weir to wait until " + r.WaitUntil.Format(layout)
	if r.WaitStatus != 0 {
		hint += fmt.Sprintf(" (%d)", r.WaitStatus)
	}
	return hint
}

// addWaitToForecast adds the rest of that pause to the time that the backlog needs, if that is known.
func (s sinkJudge) addWaitToForecast() {
	if until := s.state.Requests.WaitUntil; until != nil && s.state.Balance.ClearSeconds > 0 {
		s.state.Balance.ClearSeconds += max(until.Sub(s.Now), 0).Seconds()
	}
}

// sentence ends a text with a period and a space, unless it is empty.
func sentence(text string) string {
	if text == "" {
		return ""
	}
	return text + ". "
}

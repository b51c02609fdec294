package condition

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/units"
)

// A sink's lag is how long its oldest record has waited, beyond the linger.
const (
	// orderLag is the lag of a sink that keeps the order at which the status explains that.
	orderLag = 3 * time.Second
	// A sink is behind from growingLag on if it does not catch up, and from longLag on in any case.
	growingLag = 15 * time.Second
	longLag    = 5 * time.Minute
)

// sinkJudge collects the conditions of one sink.
type sinkJudge struct {
	*judge
	Sink
	state *admin.SinkState
}

func (s sinkJudge) report(name, level, fact, remedy string) {
	s.add(admin.Condition{Name: name, Level: level, Sink: s.state.Name, Fact: fact, Remedy: remedy})
}

// named returns the sink's name after some words, if there are several sinks.
func (s sinkJudge) named(words string) string {
	if len(s.st.Sinks) == 1 {
		return ""
	}
	return " " + words + " " + s.state.Name
}

func (s sinkJudge) age() time.Duration { return seconds(s.state.OldestAgeSeconds) }

func (s sinkJudge) lag() time.Duration { return s.age() - s.Linger }

func waiting(records int64) string {
	if records == 1 {
		return "1 record is waiting"
	}
	return units.Count(records, "record") + " are waiting"
}

// progress finds what keeps the sink's records from being delivered.
func (s sinkJudge) progress() {
	b := s.state.Balance
	failing, hung := 0, 0
	var worst admin.Drain
	for i := range s.state.Shards {
		d := &s.state.Shards[i].Drain
		hung += d.Hung
		if trouble(d) > 0 {
			failing++
		}
		if trouble(d) > trouble(&worst) {
			worst = *d
		}
	}
	switch {
	case s.Hold != "":
		s.report("delivery_held", admin.Bad, "Delivery"+s.named("to")+" is held; "+waiting(b.Waiting+b.Parked)+".", s.Hold)
	case failing > 0:
		s.outage(failing, &worst)
	case s.state.Paused:
		s.report("paused", admin.Warn, "Delivery"+s.named("to")+" is paused; "+waiting(b.Waiting+b.Parked)+".",
			"To resume, run: weir drain resume"+s.named("--sink-name"))
	default: // otherwise the outage or the pause explains both
		s.parked()
		s.behind()
	}
	if b.Dead > 0 {
		s.report("dead_letters", admin.Warn, "The endpoint"+s.named("of")+" rejected "+units.Count(b.Dead, "record")+".",
			"Rejected records are kept as dead letters; others are still delivered. To inspect, requeue or drop them, use "+
				"the page that weir open shows, or weir deadletter list")
	}
	if store := s.state.DeadLetters; nearlyFull(store.Bytes, store.MaxBytes) {
		s.report("dead_letters_nearly_full", admin.Warn, "The dead-letter store"+s.named("of")+" is nearly full.",
			"Once it is full, a rejected record stops its shard. Requeue or drop letters: see weir deadletter list")
	}
	if hung > 0 {
		s.report("sink_hangs", admin.Warn, "Delivery"+s.named("to")+" has "+units.Count(hung, "hung call")+".",
			"The records are being resent. Check whether the endpoint responds")
	}
	if why := s.state.Fallback; why != "" {
		s.report("sink_fallback", admin.Warn, "Delivery"+s.named("to")+" is using its fallback.", why)
	}
}

// outages has the condition for each value of trouble.
var outages = [...]string{1: "delivery_failing", 2: "delivery_held", 3: "delivery_stopped"}

// trouble ranks the state of a drain. It is 0 for one that works or is paused.
func trouble(d *admin.Drain) int {
	switch d.State {
	case "retrying":
		return 1
	case "held", "deadletter_full":
		return 2
	case "failed":
		return 3
	}
	return 0
}

// outage reports that so many shards fail.
func (s sinkJudge) outage(failing int, worst *admin.Drain) {
	fact := "Nothing has been delivered" + s.named("to")
	switch shards := len(s.state.Shards); {
	case worst.OtherStreamsWork:
		fact = "A tenant or signal" + s.named("of") + " has been refused"
	case failing < shards:
		fact = fmt.Sprintf("Delivery%s has been failing on %d of %d shards", s.named("to"), failing, shards)
	case s.SomeDelivered:
		fact = "Delivery" + s.named("to") + " has been failing"
	}
	remedy := strings.ToUpper(worst.Words[:1]) + worst.Words[1:]
	if worst.InTheWay != "" { // the command first, because the error may be long
		remedy = strings.TrimSuffix(remedy+". "+lastError(worst.LastError), ". ")
	} else {
		remedy = lastError(worst.LastError) + remedy
	}
	began := cmp.Or(s.OutageSince, s.Now)
	s.report(outages[trouble(worst)], s.levelSince(began), fact+" "+s.since(began)+".", remedy)
}

// lastError returns a sentence with an error, and a space. A response without a body ends with a colon.
func lastError(text string) string {
	if text == "" {
		return ""
	}
	return "Last error: " + strings.TrimRight(text, ":. ") + ". "
}

func (s sinkJudge) parked() {
	n := s.state.Balance.Parked
	if n == 0 {
		return
	}
	latest := &s.state.Requeued
	for i := range s.state.Shards {
		d := &s.state.Shards[i].Drain
		if d.LastErrorTime == nil {
			continue
		}
		if latest.LastErrorTime == nil || d.LastErrorTime.After(*latest.LastErrorTime) {
			latest = d
		}
	}
	s.report("parked", admin.Warn, waiting(n)+" for another try"+s.named("at sink")+".", lastError(latest.LastError)+
		"weir retries them by itself; other records are still delivered. See weir deadletter list")
}

func (s sinkJudge) behind() {
	fallsBehind := s.Growing && s.lag() >= growingLag
	if s.state.Balance.Waiting == 0 || !fallsBehind && s.lag() < longLag {
		return
	}
	why := "Records arrive faster than the endpoint accepts them, or it is slow to answer. Check the endpoint and " +
		"drain.rate_limit"
	if left := s.state.Balance.ClearSeconds; left > 0 {
		why = "weir is catching up, and needs about " + units.RoundTime(seconds(left)) + " more"
	}
	s.report("behind", admin.Warn, fmt.Sprintf("Delivery%s is %s behind.", s.named("to"), units.RoundTime(s.age())),
		cmp.Or(s.orderHint(), why))
}

// orderHint explains that the sink is behind because it keeps the order, or returns "".
func (s sinkJudge) orderHint() string {
	if s.state.OrderedBy == "" || s.lag() < orderLag {
		return ""
	}
	return fmt.Sprintf("Delivery%s is %s behind, because it sends one request at a time to keep the order. "+
		"If the order does not matter, change %s", s.named("to"), units.RoundTime(s.age()), s.state.OrderedBy)
}

func (j *judge) sinks() (all []sinkJudge) {
	for i := range j.st.Sinks {
		all = append(all, sinkJudge{judge: j, Sink: j.Sinks[i], state: &j.st.Sinks[i]})
	}
	return all
}

func (j *judge) slowedByOrder() (hint string) {
	for _, s := range j.sinks() {
		hint = cmp.Or(hint, s.orderHint())
	}
	return hint
}

// goodDelivery describes delivery that has no condition. Only the balances can say that it is complete.
func (j *judge) goodDelivery() string {
	underWay, complete := j.st.BacklogRecords > 0, true
	for _, s := range j.sinks() {
		b := s.state.Balance
		underWay = underWay || b.Waiting > 0
		complete = complete && b.Delivered == b.Stored && !s.Losses.Uncounted
	}
	switch {
	case underWay:
		return "Records are being delivered."
	case complete:
		return "Everything has been delivered."
	}
	return "Delivery is up to date, apart from acknowledged losses."
}

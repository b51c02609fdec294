package daemon

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/units"
)

// nearlyFullPercent is the usage of wab.max_bytes that triggers a warning.
const nearlyFullPercent = 80

// The log counts as full when less than 1/fullShare of wab.max_bytes is left, even if no push has
// been refused.
const fullShare = 100

// refusedWindow is how long refused records are shown.
const refusedWindow = 10 * time.Second

// refusals tracks recently refused records. It takes a sample only when the status is read.
type refusals struct {
	mu      sync.Mutex
	samples []refusalSample // those in the window, plus the last one before it; guarded by mu
}

type refusalSample struct {
	at    time.Time
	total uint64
}

// maxSamples bounds memory use when the status is read often.
const maxSamples = 64

// recent records the current total and returns its increase within refusedWindow.
func (r *refusals) recent(total uint64, now time.Time) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.samples) > 1 && now.Sub(r.samples[1].at) >= refusedWindow {
		r.samples = r.samples[1:]
	}
	from := uint64(0) // on the first call, count from startup
	if len(r.samples) > 0 {
		from = r.samples[0].total
	}
	if n := len(r.samples); n == 0 || n < maxSamples && total != r.samples[n-1].total ||
		now.Sub(r.samples[n-1].at) >= refusedWindow/maxSamples {
		r.samples = append(r.samples, refusalSample{now, total})
	}
	return total - from
}

// describeState describes a shard's delivery state, and what the operator should do, if anything.
func describeState(s drain.ShardStats) string {
	next := ""
	if wait := time.Until(s.NextAttempt).Round(time.Second); !s.NextAttempt.IsZero() && wait > 0 {
		next = fmt.Sprintf(" (next attempt in %v)", wait)
	}
	if s.Blocking.Segment != "" && s.State != drain.Paused {
		id := strings.TrimPrefix(s.Blocking.ID.String(), "sha256:")[:12]
		return "record " + id + " fails, and later ones wait for it (drain.never_overtake). If it is at fault, " +
			"run: weir drain set-aside " + id
	}
	switch s.State {
	case drain.Idle:
		return "up to date; new records wait at most drain.linger to be batched"
	case drain.Delivering:
		return cmp.Or(map[drain.Trouble]string{
			drain.BadRecords: "delivering, and parking the records that the endpoint does not accept",
			drain.Flaky:      "delivering; requests fail at random and are repeated",
		}[s.Trouble], "delivering")
	case drain.Retrying:
		return cmp.Or(map[drain.Trouble]string{
			drain.Unreachable: "the endpoint cannot be reached",
			drain.Throttled:   "the endpoint asks for fewer requests",
		}[s.Trouble], "delivery failed") + " and weir is retrying" + next +
			". Nothing is lost; check the endpoint if this persists"
	case drain.Held:
		if s.Trouble == drain.RejectsAll {
			return "the endpoint rejects every record that is left; weir keeps them and tries new ones" + next +
				". If the records are good, fix the endpoint, or the sink settings and run: weir reload"
		}
		return "the endpoint rejects every request (credentials, address or method); retrying slowly" + next +
			". Fix the sink settings, then run: weir reload"
	case drain.DeadLetterFull:
		return "the endpoint rejected a record and the dead-letter store is full. Run weir deadletter list, then " +
			"drop or requeue letters, or raise drain.deadletter_max_bytes and restart"
	case drain.Paused:
		return "paused by an operator. To resume, run: weir drain resume"
	case drain.Failed:
		return "delivery has stopped and will restart automatically; see the daemon's log for the reason"
	}
	return s.State.String()
}

// checkHealth fills in the readiness and the warnings of st. frameBytes is the maximum frame size:
// a frame can be refused while that much space is still free.
func checkHealth(st *admin.Status, frameBytes int64) {
	notReady := func(format string, args ...any) { st.NotReady = append(st.NotReady, fmt.Sprintf(format, args...)) }
	warn := func(format string, args ...any) { st.Warnings = append(st.Warnings, fmt.Sprintf(format, args...)) }
	st.Warnings = append(st.Warnings, fileWarnings(st.FileSource)...)
	for _, sh := range st.Shards {
		if sh.Writable && !sh.Accepting {
			notReady("shard %d cannot append and is refusing pushes (retrying every second; details: weir "+
				"status --json)",
				sh.Shard)
		}
		for _, f := range sh.Faults {
			warn("shard %d: step %q has been failing since %s: %s",
				sh.Shard, f.Step, f.Since.Format(time.RFC3339), f.Error)
		}
	}
	holder := ""
	for i := range st.Sinks {
		s, name := &st.Sinks[i], ""
		if len(st.Sinks) > 1 {
			name = "sink " + s.Name + ", "
		}
		for _, sh := range s.Shards {
			checkDelivery(sh, name, notReady, warn)
		}
		if s.Fallback != "" {
			warn("%s%s", name, s.Fallback)
		}
		if s.Paused && !st.Paused {
			warn("delivery to sink %[1]s is paused by an operator. To resume, run: weir drain resume --sink-name %[1]s",
				s.Name)
		}
		if s.Refusing {
			notReady("the backlog of sink %s has reached its limit of %s (max_backlog_bytes): pushes are refused until "+
				"it delivers. To give up its backlog, run: weir drain discard --sink-name %[1]s", s.Name,
				units.RoundSize(s.MaxBacklogBytes))
		}
		if s.HoldsSpace {
			holder = fmt.Sprintf(". Sink %s has the largest backlog: %d records", s.Name, s.BacklogRecords)
		}
	}
	if st.RefusedLately > 0 {
		warn("weir refused %d new records in the last %v: a storage limit was reached or the disk is failing",
			st.RefusedLately,
			refusedWindow)
	}
	if st.Paused {
		warn("delivery is paused by an operator. To resume, run: weir drain resume")
	}
	st.Full = st.UsedBytes >= st.MaxBytes-st.MaxBytes/fullShare ||
		st.RefusedLately > 0 && st.UsedBytes+min(frameBytes, st.MaxBytes/4) >= st.MaxBytes
	switch {
	case st.LowSpace:
		notReady("the file system of %s has %s free, less than wab.min_free_bytes: pushes are refused until space "+
			"is freed. Delivery continues", st.DataDir, units.RoundSize(st.FreeBytes))
	case st.Full:
		notReady("the log uses %s of %s (wab.max_bytes): pushes that do not fit are refused until records "+
			"are delivered%s", units.RoundSize(st.UsedBytes), units.RoundSize(st.MaxBytes), holder)
	case st.UsedBytes >= st.MaxBytes/100*nearlyFullPercent:
		warn("the log uses %s of %s (wab.max_bytes); pushes will be refused when it is full%s",
			units.RoundSize(st.UsedBytes), units.RoundSize(st.MaxBytes), holder)
	}
	if n := st.DeadLetters.Final; n > 0 {
		warn("%d records were rejected by the endpoint and are kept as dead letters. Run: weir deadletter list", n)
	} else if n := st.DeadLetters.Parked; n > 0 && len(st.Warnings) == 0 { // an outage has its own warning
		warn("%d records were rejected by the endpoint, and weir retries them. Run: weir deadletter list", n)
	}
	for _, r := range st.RemovedSinks {
		if r.Final > 0 {
			warn("the removed sink %s has %d dead letters. To give them to the sinks that take their source, run: weir "+
				"deadletter requeue --all --sink-name %[1]s", r.Name, r.Final)
		}
	}
	if len(st.MissingKeys) > 0 {
		warn("stored records need a key that is not configured: %s. Run: weir key list",
			strings.Join(st.MissingKeys, ", "))
	}
	if st.DeadLetters.Damages > 0 {
		warn("the dead-letter store has %d damaged regions; dead letters may be missing", st.DeadLetters.Damages)
	}
	if q := st.Quarantine; q.Reports > q.Torn {
		warn("damaged data was found; the quarantine has %s. Run: weir quarantine list", counted(q.Reports, "report"))
	} else if q.Torn > 0 {
		warn("the quarantine has %s. That is normal after a crash or a power cut; if there was none, check the disk. "+
			"Run: weir quarantine list", counted(q.Torn, "incomplete write"))
	}
	st.Ready = len(st.NotReady) == 0
}

// checkDelivery reports problems with one shard's delivery to a sink. sink is the message prefix,
// which is empty if there is only one sink.
func checkDelivery(sh admin.SinkShard, sink string, notReady, warn func(string, ...any)) {
	switch sh.Drain.State {
	case drain.Failed.String():
		notReady("%sshard %d: delivery has failed: %s", sink, sh.Shard, sh.Drain.LastError)
	case drain.Retrying.String(), drain.Held.String(), drain.DeadLetterFull.String():
		warn("%sshard %d: %s. Last error: %s", sink, sh.Shard, sh.Drain.Words, sh.Drain.LastError)
	}
	if sh.Drain.Hung > 0 {
		warn("%sshard %d: %d sink calls are hung; their batches are being resent", sink, sh.Shard,
			sh.Drain.Hung)
	}
}

package daemon

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/wab/record"
)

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

// Kafka's error codes for a codec that the broker refuses. They lie between the statuses of gRPC and of HTTP.
const kafkaUnsupportedFormat, kafkaUnsupportedCodec = 43, 76

// describeState describes a shard's delivery state, and what the operator should do, if anything.
func describeState(s drain.ShardStats, keyed bool) string {
	next := ""
	if wait := time.Until(s.NextAttempt).Round(time.Second); !s.NextAttempt.IsZero() && wait > 0 {
		next = fmt.Sprintf(" (next attempt in %v)", wait)
	}
	if s.Blocking.Segment != "" && s.State != drain.Paused {
		id := strings.TrimPrefix(s.Blocking.ID.String(), "sha256:")[:12]
		if keyed { // other keys would pass it, so the endpoint probably fails for all
			s.Blocking = record.Coordinate{}
			return describeState(s, keyed) + ". If only record " + id + " is at fault, run: weir drain set-aside " + id
		}
		return "record " + id + " fails, and later ones wait for it (drain.never_overtake). If it is at fault, " +
			"run: weir drain set-aside " + id
	}
	if s.OtherStreamsWork && (s.State == drain.Retrying || s.State == drain.Held) {
		return "the endpoint refuses a tenant or signal. weir keeps and retries its records, and delivers the " +
			"others" + next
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
			drain.Unreachable: "the endpoint is not available",
			drain.Throttled:   "the endpoint asks for fewer requests",
		}[s.Trouble], "delivery failed") + " and weir is retrying" + next +
			". The backlog is kept; check the endpoint if this persists"
	case drain.Held:
		if s.LastStatus == http.StatusUnsupportedMediaType {
			return config.UnsupportedTypeAdvice + ", then run: weir reload" + next
		}
		if s.LastStatus == kafkaUnsupportedFormat || s.LastStatus == kafkaUnsupportedCodec {
			return "the broker may not accept the codec" + next + ". Set the sink's compression to \"none\", " +
				"then run: weir reload"
		}
		if s.LastStatus == http.StatusMultiStatus {
			return "weir cannot tell which records the endpoint has stored, and sends nothing until you run: weir reload"
		}
		if s.Trouble == drain.RejectsAll {
			return "the endpoint rejects every record that is left; weir keeps them and tries new ones" + next +
				". If the records are good, fix the endpoint, or the sink settings and run: weir reload"
		}
		return "the endpoint rejects every request (credentials, address or method); retrying slowly" + next +
			". Fix the sink settings, then run: weir reload"
	case drain.DeadLetterFull:
		return "a record has failed, and the dead-letter queue is full. Raise drain.deadletter_max_bytes, then " +
			"run: weir reload. For the reasons, see weir deadletter list"
	case drain.Paused:
		return "paused by an operator. To resume, run: weir drain resume"
	case drain.Failed:
		return "delivery has stopped and will restart automatically; see the daemon's log for the reason"
	}
	return s.State.String()
}

// isFull reports whether the log is at its limit. frameBytes is the maximum frame size: a frame can be refused
// while that much space is still free.
func isFull(st *admin.Status, frameBytes int64) bool {
	left := st.MaxBytes - st.UsedBytes
	refusedForSpace := st.RefusedLately > 0 && left <= min(frameBytes, st.MaxBytes/4)
	return refusedForSpace || left <= st.MaxBytes/fullShare
}

// refusesForSegmentSpace reports whether a shard has used up its segment, and the next one does not fit on the disk.
func refusesForSegmentSpace(st *admin.Status) bool {
	return slices.ContainsFunc(st.Shards, func(s admin.Shard) bool {
		return s.LacksSegmentSpace() && (!s.Accepting || st.RefusedLately > 0)
	})
}

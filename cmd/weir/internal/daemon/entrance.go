package daemon

import (
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sources/httpsource"
)

// refusalShown is how long a refused sender stays in the summary.
const refusalShown = time.Minute

// entrance is something that senders connect to. It remembers why it last turned one away.
type entrance struct {
	name, kind, listen string
	requests           *httpsource.Source // nil for producers
	log                *slog.Logger

	mu      sync.Mutex
	last    *admin.Refusal    // guarded by mu; replaced, never changed
	counted map[string]uint64 // by reason, for observe; guarded by mu
}

// note keeps a refusal, unless it is temporary and would hide a recent one that is not.
func (e *entrance) note(reason string, temporary bool, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !temporary || !isRefusing(e.last, now) {
		e.last = &admin.Refusal{Time: now, Reason: sinks.CleanReason(reason), Temporary: temporary}
	}
}

func isRefusing(last *admin.Refusal, now time.Time) bool {
	return last != nil && !last.Temporary && now.Sub(last.Time) < refusalShown
}

// refusedRequest implements httpsource.Options.Refused.
func (e *entrance) refusedRequest(r httpsource.Refusal) {
	attrs := []any{"source", e.name, "peer", r.Peer, "status", r.Status, "error", sinks.CleanReason(r.Reason)}
	switch r.Status {
	case http.StatusMethodNotAllowed:
		e.log.Info("refused a query", attrs...)
	case http.StatusServiceUnavailable:
		e.log.Warn("asked a sender to try again", attrs...)
		e.note(r.Reason, true, time.Now())
	default:
		e.log.Error("refused a sender; its records are not stored", attrs...)
		e.note(r.Reason, false, time.Now())
	}
}

// observe notes a refusal if the total of those with this reason has grown.
func (e *entrance) observe(total uint64, reason string, temporary bool) {
	e.mu.Lock()
	grown := total > e.counted[reason]
	if grown {
		e.counted[reason] = total
	}
	e.mu.Unlock()
	if grown {
		e.log.Warn("refused producers", "source", e.name, "reason", reason, "since_startup", total)
		e.note(reason, temporary, time.Now())
	}
}

func (e *entrance) status(now time.Time) admin.SourceState {
	st := admin.SourceState{Name: e.name, Type: e.kind}
	if e.requests != nil {
		s := e.requests.Stats()
		st.Records, st.HTTPSource = s.Records, admin.HTTPSource{
			Connections: s.Open, Stored: s.Stored, Refused: s.Refused, Failed: s.Failed, Busy: s.Busy,
			MemoryBytes: s.MemoryBytes,
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	st.Listen, st.LastRefusal, st.Refusing = e.listen, e.last, isRefusing(e.last, now)
	return st
}

// admitted says whether the sources let their senders in.
func admitted(all []admin.SourceState, now time.Time) admin.Answer {
	a := good("Records are being accepted.")
	for _, s := range all {
		last := s.LastRefusal
		if last == nil || now.Sub(last.Time) >= refusalShown {
			continue
		}
		why := fmt.Sprintf("Last at %s: %s", last.Time.Format("15:04:05"), last.Reason)
		if s.Refusing {
			return admin.Answer{Level: "bad", Text: fmt.Sprintf("Source %s is refusing senders.", s.Name), More: why}
		}
		a = admin.Answer{Level: "warn", Text: fmt.Sprintf("Source %s is asking senders to try again.", s.Name), More: why}
	}
	return a
}

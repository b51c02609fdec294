package intake

import (
	"log/slog"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sources/httpsource"
)

// entrance is something that senders connect to. It remembers why it last turned one away.
type entrance struct {
	name, kind, listen string
	count              func(*admin.SourceState) // see opened
	log                *slog.Logger

	mu      sync.Mutex
	last    *admin.Refusal    // guarded by mu; replaced, never changed
	counted map[string]uint64 // by reason, for observe; guarded by mu

	signatures map[string]uint64 // see admin.SourceState.RefusedSignatures; guarded by mu
	unverified *admin.Refusal    // see admin.SourceState.Unverified; guarded by mu
}

// note keeps the refusal of a sender that has a route.
func (e *entrance) note(reason string, temporary bool, now time.Time) {
	e.keep(&admin.Refusal{Time: now, Reason: sinks.CleanReason(reason), Temporary: temporary})
}

// keep keeps a refusal, unless it would hide a recent one that is worse.
func (e *entrance) keep(r *admin.Refusal) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, isCounted := e.signatures[r.Signature]; isCounted {
		e.signatures[r.Signature]++
	}
	// Webhooks can be rare, so the reason for refusing one must outlast the scanners that come after it.
	if r.Unsigned() && e.last != nil && !e.last.Unsigned() {
		return
	}
	if isRefusing(r, r.Time) || !isRefusing(e.last, r.Time) {
		e.last = r
	}
}

// noteUnverified keeps a refusal that points to a wrong secret or clock, until noteVerified.
func (e *entrance) noteUnverified(r *admin.Refusal) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.unverified = r
}

// noteVerified notes that the source has stored a request, which shows that a secret is right.
func (e *entrance) noteVerified() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.unverified = nil
}

func isRefusing(last *admin.Refusal, now time.Time) bool {
	if last == nil || last.Temporary || last.Unrouted || last.Unverified() {
		return false
	}
	return now.Sub(last.Time) < admin.RefusalShown
}

// refusedRequest implements httpsource.Options.Refused.
func (e *entrance) refusedRequest(r httpsource.Refusal) {
	attrs := []any{"source", e.name, "peer", r.Peer, "status", r.Status, "error", sinks.CleanReason(r.Reason)}
	kept := &admin.Refusal{Time: time.Now(), Reason: sinks.CleanReason(r.Reason), Signature: r.Signature, Path: r.Path}
	if r.Signature != "" {
		e.refusedSignature(r, kept, attrs)
		return
	}
	switch r.Status {
	case http.StatusMethodNotAllowed:
		e.log.Info("refused a query", attrs...)
		return
	case http.StatusNotFound: // SDKs send every signal unless they are told not to
		e.log.Warn("refused a sender; its records are not stored", attrs...)
		kept.Unrouted = true
	case http.StatusServiceUnavailable:
		e.log.Warn("asked a sender to try again", attrs...)
		kept.Temporary = true
	default:
		e.log.Error("refused a sender; its records are not stored", attrs...)
	}
	e.keep(kept)
}

// refusedSignature logs the cause as "reason", for each of which the daemon limits the rate of lines.
func (e *entrance) refusedSignature(r httpsource.Refusal, kept *admin.Refusal, attrs []any) {
	if kept.BlamesSignature() && !r.SecretProven { // or else any stranger could keep a quiet source yellow
		e.noteUnverified(kept)
	}
	e.keep(kept)
	attrs = append(attrs, "reason", r.Signature)
	switch {
	case kept.Unsigned():
		e.log.Info("refused a request without a signature", attrs...)
	case kept.Unverified():
		e.log.Warn("refused a request that is not verified", attrs...)
	default:
		e.log.Error("refused a sender; its records are not stored", attrs...)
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
	if e.count != nil {
		e.count(&st)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	st.Listen, st.LastRefusal, st.Refusing = e.listen, e.last, isRefusing(e.last, now)
	st.RefusedSignatures = maps.Clone(e.signatures)
	st.Unverified = e.unverified
	return st
}

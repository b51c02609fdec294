package deliverylog

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// After a line is logged, similar lines are suppressed for repeatAfter. The next one that is
// written reports how many were suppressed.
const (
	repeatAfter = 30 * time.Second
	// maxRemembered bounds how many kinds of lines are remembered.
	maxRemembered = 256
)

// isKeyAttr reports whether an attribute, together with the level and message, identifies a kind of
// line. Other attributes, such as the error text, may differ between similar lines.
func isKeyAttr(key string) bool {
	switch key {
	case "shard", "sink", "source", "status", "step", "state", "reason", "segment", "condition", "url":
		return true
	}
	return false
}

// limiter is a slog.Handler that suppresses repeated lines. Debug lines are never suppressed.
type limiter struct {
	next slog.Handler
	with string // key attributes added by WithAttrs
	mem  *lineMemory
}

type lineMemory struct {
	mu    sync.Mutex
	lines map[string]*lineSeen // guarded by mu
}

type lineSeen struct {
	until   time.Time // suppressed until then
	skipped int
}

// Limited returns a logger that writes to log, and suppresses repeated lines.
func Limited(log *slog.Logger) *slog.Logger { return slog.New(newLimiter(log.Handler())) }

func newLimiter(next slog.Handler) *limiter {
	return &limiter{next: next, mem: &lineMemory{lines: map[string]*lineSeen{}}}
}

// Enabled implements slog.Handler.
func (l *limiter) Enabled(ctx context.Context, level slog.Level) bool {
	return l.next.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (l *limiter) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelInfo {
		write, skipped := l.mem.allow(l.with+lineKey(r), r.Time)
		if !write {
			return nil
		}
		if skipped > 0 {
			r = r.Clone()
			r.AddAttrs(slog.Int("repeats_left_out", skipped))
		}
	}
	return l.next.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (l *limiter) WithAttrs(attrs []slog.Attr) slog.Handler {
	with := l.with
	for _, a := range attrs {
		with += attrKey(a)
	}
	return &limiter{next: l.next.WithAttrs(attrs), with: with, mem: l.mem}
}

// WithGroup implements slog.Handler.
func (l *limiter) WithGroup(name string) slog.Handler {
	return &limiter{next: l.next.WithGroup(name), with: l.with, mem: l.mem}
}

func lineKey(r slog.Record) string {
	key := r.Level.String() + " " + r.Message
	r.Attrs(func(a slog.Attr) bool {
		key += attrKey(a)
		return true
	})
	return key
}

func attrKey(a slog.Attr) string {
	if !isKeyAttr(a.Key) {
		return ""
	}
	return " " + a.Key + "=" + a.Value.String()
}

// allow reports whether to write the line, and how many similar lines were suppressed before it.
func (m *lineMemory) allow(key string, now time.Time) (write bool, skipped int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.lines[key]
	if s != nil && now.Before(s.until) {
		s.skipped++
		return false, 0
	}
	if s == nil {
		if len(m.lines) >= maxRemembered {
			m.evictLocked(now)
		}
		s = &lineSeen{}
		m.lines[key] = s
	}
	skipped, s.skipped, s.until = s.skipped, 0, now.Add(repeatAfter)
	return true, skipped
}

// evictLocked drops the expired entries, or all entries if none has expired.
func (m *lineMemory) evictLocked(now time.Time) {
	for key, s := range m.lines {
		if !now.Before(s.until) {
			delete(m.lines, key)
		}
	}
	if len(m.lines) >= maxRemembered {
		clear(m.lines)
	}
}

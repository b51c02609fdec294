package redial

import (
	"errors"
	"testing"
	"time"

	"github.com/weir-agent/weir/weida/internal/identity"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/session"
)

// While a link is live, its address and TLS configuration are bound to one peer.
func TestIdentityTable(t *testing.T) {
	b := identityTable{live: make(map[identityKey]*identityEntry)}
	key, other := identityKey{authority: "a:1"}, identityKey{authority: "b:1"}
	one, two := identity.Fingerprint{1}, identity.Fingerprint{2}
	if err := b.admit(key, one); err != nil {
		t.Error(err)
	}
	if err := b.admit(key, one); err != nil {
		t.Error(err)
	}
	if err := b.admit(other, two); err != nil {
		t.Error(err)
	}
	err := b.admit(key, two)
	if e, ok := errors.AsType[*identity.UntrustedError](err); !ok || e.Fingerprint != two {
		t.Errorf("got %v, want an UntrustedError for %v", err, two)
	}
	b.release(key)
	if b.admit(key, two) == nil {
		t.Error("a different peer was admitted while a link is live")
	}
	b.release(key)
	if err := b.admit(key, two); err != nil {
		t.Error(err)
	}
}

func TestReconnectDelays(t *testing.T) {
	p := session.ReconnectPolicy{Initial: 100 * time.Millisecond, Max: 30 * time.Second}
	plain := p
	plain.NoJitter = true
	for attempt := 1; attempt < 100; attempt++ {
		want := 30 * time.Second
		if attempt <= 9 {
			want = min(want, 100*time.Millisecond<<(attempt-1))
		}
		if got := delay(&plain, attempt); got != want {
			t.Errorf("attempt %d: got %v, want %v", attempt, got, want)
		}
		if got := delay(&p, attempt); got < want/2 || got > want {
			t.Errorf("attempt %d: got %v, want the upper half of %v", attempt, got, want)
		}
	}
}

func TestEventsForSlowReaders(t *testing.T) {
	var log eventLog
	slow, fast := log.reader(), log.reader()
	for i := range eventDepth + 10 {
		log.add(Retrying{Attempt: i})
		if e, err := fast.Next(t.Context()); err != nil || e != (Retrying{Attempt: i}) {
			t.Errorf("got %+v, want attempt %d", e, i)
		}
	}
	if e, err := slow.Next(t.Context()); err != nil || e != (Missed{10}) {
		t.Errorf("got %+v, want 10 missed", e)
	}
	for i := 10; i < eventDepth+10; i++ {
		if e, err := slow.Next(t.Context()); err != nil || e != (Retrying{Attempt: i}) {
			t.Errorf("got %+v, want attempt %d", e, i)
		}
	}
	late := log.reader()
	log.close()
	_, err := late.Next(t.Context())
	if !errors.Is(err, message.ErrClosed) {
		t.Errorf("got %v, want ErrClosed", err)
	}
}

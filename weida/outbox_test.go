package weida

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
)

// outage is a pusher whose only server is down until restart is called.
type outage struct {
	rig  *rig
	old  *server
	push *Pusher
}

func newOutage(t *testing.T, o Options) *outage {
	t.Helper()
	rig := newRig(t)
	s := rig.server(Options{})
	push := rig.runtime(o).Pusher(ClientTLS{})
	connect(t, push, s.url("/p"))
	check(t, s.rt.Shutdown())
	for push.PeerCount() > 0 {
		time.Sleep(time.Millisecond) // fake time
	}
	synctest.Wait() // until the Lost event is emitted
	return &outage{rig, s, push}
}

func (o *outage) restart(t *testing.T, id *Identity) *Puller {
	t.Helper()
	s := o.rig.serverAt(Options{}, must1(o.rig.net.ListenAt(o.old.binding.Addr()))(t), id)
	return must1(s.Puller("/p"))(t)
}

// Messages sent during an outage arrive once the server restarts with the same key, and the events
// report the reconnect.
func TestOutboxSurvivesServerRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t, Options{})
		events := o.push.Events()
		body := []byte{0}
		for i := range 100 {
			body[0] = byte(i) // the outbox must copy the body
			check(t, o.push.Send(t.Context(), Meta{Topic: "t"}, body))
		}
		if got := o.push.Queued(); got != 100 {
			t.Errorf("got %d queued, want 100", got)
		}
		time.Sleep(time.Minute)
		pull := o.restart(t, o.old.id)
		got := map[string]bool{}
		for range 100 {
			in := must1(pull.Recv(deadline(t)))(t)
			if in.Meta().Topic.Value != "t" {
				t.Errorf("got topic %v", in.Meta().Topic)
			}
			got[collect(t, in)] = true
		}
		if len(got) != 100 || o.push.Queued() != 0 || o.push.Dropped() != 0 {
			t.Errorf("got %d messages, %d queued and %d dropped", len(got), o.push.Queued(), o.push.Dropped())
		}
		last := 0
		for {
			event := must1(events.Next(deadline(t)))(t)
			if _, ok := event.(Lost); ok && last == 0 {
				continue // Lost may be emitted after the messages were queued
			}
			if r, ok := event.(Retrying); ok && (r.Attempt == last+1 || last == 0) {
				last = r.Attempt
				continue
			}
			if c, ok := event.(Connected); !ok || last == 0 || c.URL != o.old.url("/p") {
				t.Errorf("after %d attempts got %+v", last, event)
			}
			break
		}
		// Later messages bypass the outbox.
		check(t, o.push.Send(t.Context(), Meta{}, []byte("after")))
		if in := must1(pull.Recv(deadline(t)))(t); collect(t, in) != "after" {
			t.Error("the message sent after the outage was lost")
		}
	})
}

func TestOutboxBounds(t *testing.T) {
	tests := []struct {
		name    string
		opts    Options
		want    error // result of the third Send
		queued  int
		dropped uint64
	}{
		{"messages, rejected", Options{OutboxMessages: 2, OutboxFull: OutboxReject}, ErrLimitExceeded, 2, 0},
		{"messages, dropped", Options{OutboxMessages: 2, OutboxFull: OutboxDrop}, nil, 2, 1},
		{"messages, blocked", Options{OutboxMessages: 2}, context.DeadlineExceeded, 2, 0},
		{"bytes, rejected", Options{OutboxBytes: 29, OutboxFull: OutboxReject}, ErrLimitExceeded, 2, 0},
		{"bytes fit", Options{OutboxBytes: 30, OutboxFull: OutboxReject}, nil, 3, 0},
		{"larger than the outbox", Options{OutboxBytes: 9}, ErrLimitExceeded, 0, 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOutage(t, tt.opts)
				var err error
				for range 3 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					err = o.push.Send(ctx, Meta{}, make([]byte, 10))
					cancel()
				}
				if tt.want == nil {
					check(t, err)
				} else {
					wantErr(t, err, tt.want)
				}
				if o.push.Queued() != tt.queued || o.push.Dropped() != tt.dropped {
					t.Errorf("got %d queued and %d dropped, want %d and %d", o.push.Queued(), o.push.Dropped(),
						tt.queued, tt.dropped)
				}
			})
		})
	}
}

// Blocked senders resume when the outbox is flushed.
func TestFullOutboxBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t, Options{OutboxMessages: 1})
		check(t, o.push.Send(t.Context(), Meta{}, []byte("first")))
		done := make(chan error, 3)
		for range 3 {
			go func() { done <- o.push.Send(context.Background(), Meta{}, []byte("later")) }()
		}
		synctest.Wait()
		pull := o.restart(t, o.old.id)
		for range 4 {
			collect(t, must1(pull.Recv(deadline(t)))(t))
		}
		for range 3 {
			check(t, <-done)
		}
	})
}

// A different key at the address stops redialling. Queued messages wait for another Connect.
func TestOutboxSurvivesKeyChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t, Options{})
		check(t, o.push.Send(t.Context(), Meta{}, []byte("queued")))
		events := o.push.Events()
		other := generate(t)
		o.restart(t, other)
		for {
			event := must1(events.Next(deadline(t)))(t)
			if _, ok := event.(Retrying); ok {
				continue
			}
			g, ok := event.(GaveUp)
			if !ok || g.Reason != GaveUpPeerChanged || g.Presented == nil || *g.Presented != other.Fingerprint() {
				t.Errorf("got %+v, want GaveUpPeerChanged with %v", event, other.Fingerprint())
			}
			break
		}
		wantErr(t, o.push.Send(t.Context(), Meta{}, nil), ErrConnectionLost)
		_, err := o.push.Open(t.Context(), Meta{})
		wantErr(t, err, ErrConnectionLost)
		if got := o.push.Queued(); got != 1 {
			t.Errorf("got %d queued, want 1", got)
		}
		third := o.rig.server(Options{})
		pull := must1(third.Puller("/q"))(t)
		connect(t, o.push, third.url("/q"))
		if in := must1(pull.Recv(deadline(t)))(t); collect(t, in) != "queued" {
			t.Error("got a different message than the queued one")
		}
	})
}

// A redial requires the original key, even if another key is also trusted.
func TestRedialPinsTheFirstKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rig := newRig(t)
		s, other := rig.server(Options{}), generate(t)
		p := rig.runtime(Options{}).Peer(ClientTLS{Trust: TrustPins(s.id.Fingerprint(), other.Fingerprint())})
		check(t, p.Connect(t.Context(), "weida://"+s.binding.Addr().String()+"/p"))
		events := p.Events()
		check(t, s.rt.Shutdown())
		rig.serverAt(Options{}, must1(rig.net.ListenAt(s.binding.Addr()))(t), other)
		for {
			switch e := must1(events.Next(deadline(t)))(t).(type) {
			case Lost, Retrying:
				continue
			case GaveUp:
				if e.Reason != GaveUpPeerChanged {
					t.Errorf("got %+v", e)
				}
			default:
				t.Errorf("got %+v, want GaveUp", e)
			}
			return
		}
	})
}

func TestReconnectPolicies(t *testing.T) {
	tests := []struct {
		name     string
		policy   ReconnectPolicy
		retries  int
		attempts int
	}{
		{"never", ReconnectPolicy{Never: true}, 0, 0},
		{"three times", ReconnectPolicy{MaxAttempts: 3}, 3, 3},
		{"not after the peer's close", ReconnectPolicy{StopOnPeerClosed: true}, 0, 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rig := newRig(t)
				s := rig.server(Options{})
				p := rig.runtime(Options{Reconnect: tt.policy}).Peer(ClientTLS{})
				events := p.Events()
				connect(t, p, s.url("/p"))
				check(t, s.rt.Shutdown())
				if _, ok := must1(events.Next(deadline(t)))(t).(Connected); !ok {
					t.Error("the first event is not Connected")
				}
				if l, ok := must1(events.Next(deadline(t)))(t).(Lost); !ok || l.Err.Cause != CausePeerClosed {
					t.Errorf("got %+v, want Lost", l)
				}
				for i := range tt.retries {
					if r, ok := must1(events.Next(t.Context()))(t).(Retrying); !ok || r.Attempt != i+1 {
						t.Errorf("got %+v, want attempt %d", r, i+1)
					}
				}
				if g, ok := must1(events.Next(t.Context()))(t).(GaveUp); !ok || g.Reason != GaveUpPolicy ||
					g.Attempts != tt.attempts {
					t.Errorf("got %+v, want GaveUp after %d", g, tt.attempts)
				}
				_, err := p.Open(t.Context(), Meta{})
				wantErr(t, err, ErrConnectionLost)
			})
		})
	}
}

// A silent link is detected, and an Open during the outage completes on the next link.
func TestOpenWaitsForTheNextLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rig := newRig(t)
		s := rig.server(Options{})
		pull := must1(s.Puller("/p"))(t)
		p := rig.runtime(Options{}).Peer(ClientTLS{})
		connect(t, p, s.url("/p"))
		rig.net.Set(simnet.Conditions{Cut: true})
		for p.PeerCount() > 0 {
			time.Sleep(time.Second)
		}
		opened := make(chan *OutgoingTransfer)
		go func() {
			out, err := p.Open(context.Background(), Meta{})
			if err != nil {
				t.Error(err)
			}
			opened <- out
		}()
		time.Sleep(time.Minute)
		rig.net.Set(simnet.Conditions{})
		out := <-opened
		must1(out.Write(bytes.Repeat([]byte{1}, 5000)))(t)
		must1(out.Finish())(t).Discard()
		if got := collect(t, must1(pull.Recv(deadline(t)))(t)); len(got) != 5000 {
			t.Errorf("got %d bytes", len(got))
		}
	})
}

package mux

import (
	"context"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/weida/transport"
)

const (
	// beatPeriod is the longest interval between checks on the peer.
	beatPeriod = 250 * time.Millisecond
	// silenceRTTs is the minimum silence timeout in round trips.
	silenceRTTs = 6
	// answerTimeout is the least that Ping waits, and the most that Linger does.
	answerTimeout = time.Second
	// lingerPoll is how often Linger asks what the peer has read.
	lingerPoll = 5 * time.Millisecond
)

// pulse is the state of a link's pings. A PONG proves that the peer has every frame before its PING,
// so pings yield receipts, the round-trip time and signs of life.
type pulse struct {
	pinged, ponged   uint64
	peerPing         uint64
	pingDue, pongDue bool
	unconfirmed      []*stream // in sendConfirming, oldest first

	timed   uint64 // the PING that is being timed, or 0
	timedAt time.Time
	rtt     time.Duration

	timer             *time.Timer
	received, written uint64 // byte counts at the last beat
	gotData           bool   // since the last beat
	// Beats are counted instead of reading the clock, so that a process that was suspended does not
	// take its peers for dead.
	quiet, unanswered time.Duration
	silent            bool
	silenceChanged    event.Event
}

func (l *Link) fillPulseLocked(b []byte) []byte {
	p := &l.pulse
	if p.pongDue {
		b = frame{typ: framePong, b: p.peerPing}.appendTo(b)
	}
	if p.pingDue {
		if p.pinged++; p.timed == 0 {
			p.timed, p.timedAt = p.pinged, time.Now()
		}
		b = frame{typ: framePing, b: p.pinged}.appendTo(b)
	}
	p.pingDue, p.pongDue = false, false
	return b
}

func (l *Link) handlePongLocked(n uint64) error {
	p := &l.pulse
	if n > p.pinged {
		return violation("a PONG without a PING")
	}
	p.ponged = max(p.ponged, n)
	if p.timed != 0 && n >= p.timed {
		if sample := time.Since(p.timedAt); p.rtt == 0 {
			p.rtt = sample
		} else if !p.silent { // an outage is no round trip
			p.rtt += (sample - p.rtt) / 8
		}
		p.timed = 0
	}
	for len(p.unconfirmed) > 0 && p.unconfirmed[0].out.ping <= n {
		p.unconfirmed[0].out.endLocked(nil)
		p.unconfirmed[0], p.unconfirmed = nil, p.unconfirmed[1:]
	}
	l.changed.Broadcast()
	return nil
}

func (l *Link) period() time.Duration { return min(beatPeriod, l.config.IdleTimeout/6) }

// beat runs once per period until the link closes.
func (l *Link) beat() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return
	}
	p, c := &l.pulse, &l.config
	if received := l.received.Load(); received != p.received {
		p.received, p.quiet, p.unanswered = received, 0, 0
	} else if p.quiet += l.period(); p.pinged > p.ponged {
		p.unanswered += l.period()
	}
	if p.quiet >= c.IdleTimeout {
		l.endLocked(&transport.CloseError{Cause: transport.CauseIdleTimeout})
		return
	}
	if silent := c.SilenceTimeout > 0 && p.unanswered >= max(c.SilenceTimeout, silenceRTTs*p.rtt); silent != p.silent {
		p.silent = silent
		p.silenceChanged.Broadcast()
	}
	p.pingDue = p.pingDue || p.pinged == p.ponged && p.quiet >= min(c.KeepAlive, c.IdleTimeout/3)
	// On a slow path the peer's PING is stuck behind its data, so the data gets an answer too.
	p.pongDue = p.pongDue || p.gotData && p.written == l.written
	p.gotData, p.written = false, l.written
	// A peer that stops streams instead of answering pings must not make the list grow.
	p.unconfirmed = slices.DeleteFunc(p.unconfirmed, func(s *stream) bool { return s.out.state == sendOver })
	if p.pingDue || p.pongDue {
		l.notify()
	}
	p.timer.Reset(l.period())
}

// Stats implements transport.Measured. Packets are not counted.
func (l *Link) Stats() transport.Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return transport.Stats{RTT: l.pulse.rtt, SentBytes: l.written, ReceivedBytes: l.received.Load()}
}

// Silent implements transport.Watched.
func (l *Link) Silent() (bool, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pulse.silent, l.pulse.silenceChanged.Next()
}

// Ping implements transport.Watched.
func (l *Link) Ping(ctx context.Context) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, max(answerTimeout, silenceRTTs*l.pulse.rtt))
	defer cancel()
	before := l.received.Load()
	l.pulse.pingDue = true
	l.notify()
	for l.err == nil && l.received.Load() == before && ctx.Err() == nil {
		_ = l.awaitLocked(ctx, &l.changed) // the loop checks ctx
	}
	return l.received.Load() != before
}

// Abandon implements transport.Watched.
func (l *Link) Abandon() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endLocked(&transport.CloseError{Cause: transport.CauseIdleTimeout, Text: "the peer is not responding"})
}

// Linger implements transport.Lingering. The peer raises its limit by one for each stream that it has
// read, and sends the new limit with its next frame. Only the dialling side waits here.
func (l *Link) Linger(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	l.mu.Lock()
	defer l.mu.Unlock()
	own := &l.own[oneWay]
	for l.info.Dialled && l.err == nil && ctx.Err() == nil && own.limit-own.initial < own.ended {
		l.pulse.pingDue = true
		l.notify()
		poll, cancel := context.WithTimeout(ctx, lingerPoll)
		_ = l.awaitLocked(poll, new(event.Event)) // a pause that the end of the link cuts short
		cancel()
	}
}

// Unread implements transport.Counting. It asks the peer for a newer number.
func (l *Link) Unread() (streams int, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := &l.own[oneWay]
	read := own.limit - own.initial
	if read >= own.ended {
		return 0, true
	}
	l.pulse.pingDue = true
	l.notify()
	return int(own.ended - read), true
}

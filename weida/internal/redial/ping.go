package redial

import (
	"context"
	"time"

	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
)

// The bounds of the interval at which a quiet link is pinged while a reply is due.
const (
	minPingInterval = 300 * time.Millisecond
	maxPingInterval = 20 * minPingInterval
)

// pingWhileRepliesAreDue lets a link with rare keep-alives notice soon that its peer has died with a request. The
// pings back off, because those of many waiting clients would leave a busy server no time for their requests:
//
//	in a period of minPingInterval    the interval
//	no reply is due                   returns to its minimum
//	a ping is answered                triples
//	anything else is received         halves
//
// It returns when the link closes.
func pingWhileRepliesAreDue(ctx context.Context, c *session.Conn, link transport.Watched) {
	period := time.NewTimer(minPingInterval)
	defer period.Stop()
	interval := minPingInterval
	var quiet time.Duration
	for {
		before := link.Stats().ReceivedBytes
		period.Reset(minPingInterval)
		select {
		case <-period.C:
		case <-link.Done():
			return
		}
		quiet += minPingInterval
		switch {
		case !c.AwaitsReply():
			interval = minPingInterval
		case link.Stats().ReceivedBytes != before:
			interval = max(interval/2, minPingInterval)
		case quiet < interval:
			continue
		default:
			pingUntilAnswered(ctx, link)
			interval = min(3*interval, maxPingInterval)
		}
		quiet = 0
	}
}

// pingUntilAnswered returns once the link has received something or has closed. Meanwhile the link turns silent. The
// transport retransmits the ping, so another is needed only when those retransmissions have become rare.
func pingUntilAnswered(ctx context.Context, link transport.Watched) {
	before := link.Stats().ReceivedBytes
	for waited := time.Duration(0); link.Stats().ReceivedBytes == before; waited += minPingInterval {
		if waited%maxPingInterval == 0 && link.Ping(ctx) {
			return
		}
		select {
		case <-time.After(minPingInterval):
		case <-link.Done():
			return
		}
	}
}

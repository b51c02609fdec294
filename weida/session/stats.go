package session

import (
	"log/slog"
	"net"
	"time"

	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/transport"
)

// RequestInfo describes a completed request, for Options.OnRequest.
type RequestInfo struct {
	// Served is true for an incoming request and false for an outgoing one.
	Served bool
	Path   string
	Peer   message.PeerIdentity
	// Duration is the time until the reply's header arrived (outgoing requests), or until the reply
	// was fully written (incoming requests).
	Duration time.Duration
	// Err is the error the requester received, or the *ReplyError the replier sent.
	Err error
}

// ConnectionStats describes a link.
type ConnectionStats struct {
	Peer message.PeerIdentity
	// Remote is the peer's address, or nil for an in-process link.
	Remote net.Addr
	// Dialled reports whether this side dialled the link.
	Dialled bool
	Since   time.Time
	// Working is the number of incoming requests and transfers in progress.
	Working int
	// Transport holds transport statistics. It is zero for local links.
	Transport transport.Stats
}

// Usage is a link's current resource usage, all of which is bounded by Limits.
type Usage struct {
	// Held counts transfers waiting for their predecessors.
	Held int
	// Writing and Queued count outgoing reports. Awaited counts reports expected from the peer.
	Writing, Queued, Awaited int
	// Paths counts the paths the peer has subscribed to.
	Paths   int
	Waiting int // messages from all links of the host that the application has not taken
}

// Usage returns the link's current resource usage.
func (c *Conn) Usage() Usage {
	h := Usage{Held: c.order.Count(), Awaited: c.orders.Count(), Waiting: c.Host.waiting.Count()}
	h.Writing, h.Queued = c.reports.Count()
	c.ns.subs.mu.RLock()
	defer c.ns.subs.mu.RUnlock()
	h.Paths = len(c.members)
	return h
}

// AwaitsReply reports whether a request on the link has not had its reply.
func (c *Conn) AwaitsReply() bool { return c.pendingReplies.Count() > 0 }

// RTT returns the link's smoothed round-trip time, or 0 for a local link.
func (c *Conn) RTT() time.Duration {
	if l, ok := c.Link.(transport.Measured); ok {
		return l.Stats().RTT
	}
	return 0
}

// Connections returns statistics for the live links, in no particular order.
func (h *Host) Connections() []ConnectionStats {
	var all []ConnectionStats
	for _, c := range h.Snapshot() {
		info := c.Link.Info()
		s := ConnectionStats{
			Peer: info.Peer, Remote: info.Remote, Dialled: info.Dialled, Since: c.since, Working: c.inProgress.Count(),
		}
		if l, ok := c.Link.(transport.Measured); ok {
			s.Transport = l.Stats()
		}
		all = append(all, s)
	}
	return all
}

// log returns the logger for a link.
func (c *Conn) log() *slog.Logger {
	info := c.Link.Info()
	l := c.Host.Options.Log.With("peer", info.Peer, "dialled", info.Dialled)
	if info.Remote != nil {
		l = l.With("remote", info.Remote.String())
	}
	return l
}

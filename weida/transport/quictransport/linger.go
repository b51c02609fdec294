package quictransport

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go/qlog"
)

const (
	// lingerTimeout is the longest Linger waits.
	lingerTimeout = time.Second
	// untrackedLinger is how long Linger waits on a link without receipts.
	untrackedLinger = 100 * time.Millisecond
	// typeOneWay is quic-go's StreamTypeUni, which it does not export.
	typeOneWay = 0
)

// streamCredit counts the one-way streams that the peer's application has read. QUIC does not
// report this directly, but quic-go raises MAX_STREAMS by one for each stream read. Other
// implementations may raise the limit later and in larger steps.
type streamCredit struct {
	initial int64         // limit from the handshake; used only by the connection's goroutine
	read    atomic.Int64  // current limit minus initial
	raised  chan struct{} // signaled when the limit is raised
}

// received processes the MAX_STREAMS frames in a packet.
func (c *streamCredit) received(frames []qlog.Frame) {
	for _, f := range frames {
		m, ok := f.Frame.(*qlog.MaxStreamsFrame)
		if !ok || m.Type != typeOneWay || int64(m.MaxStreamNum)-c.initial <= c.read.Load() {
			continue
		}
		c.read.Store(int64(m.MaxStreamNum) - c.initial)
		select {
		case c.raised <- struct{}{}:
		default:
		}
	}
}

// Linger blocks until the peer has read the one-way streams that this side has finished or reset. A
// receipt only shows that a stream arrived, and closing the link discards unread data. If the peer
// does not raise its stream limit, Linger returns after lingerTimeout.
//
// Only the dialling side waits here. On the accepting side, package session gives peers time to
// leave.
func (l *link) Linger(ctx context.Context) {
	if !l.info.Dialled || l.closedUni.Load() == 0 {
		return
	}
	credit, limit := new(streamCredit), untrackedLinger
	if l.tracker != nil {
		credit, limit = &l.tracker.credit, lingerTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for credit.read.Load() < l.closedUni.Load() {
		select {
		case <-credit.raised:
		case <-l.done:
			return
		case <-ctx.Done():
			return
		}
	}
}

// Unread implements transport.Counting.
func (l *link) Unread() (streams int, known bool) {
	if l.tracker == nil {
		return 0, false
	}
	return l.UnreadByTrace()
}

// UnreadByTrace is like Unread, but also works without receipts.
func (l *link) UnreadByTrace() (streams int, known bool) {
	if l.credit == nil {
		return 0, false
	}
	return int(max(0, l.closedUni.Load()-l.credit.read.Load())), true
}

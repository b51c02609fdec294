package session

import (
	"context"
	"errors"

	"github.com/weir-agent/weir/weida/transport"
)

// uniStream is a one-way stream and its position in c.arrivals.
type uniStream struct {
	stream transport.ReceiveStream
	at     uint64
}

// acceptUni accepts one-way streams until the link closes. It uses one goroutine per stream,
// bounded by the peer's stream limit, plus a few idle ones.
func (c *Conn) acceptUni() {
	in, slots := newIntake(), 0
	s := streamServer[uniStream]{
		accept: func() (uniStream, error) {
			c.awaitRoom(in)
			s, err := c.Link.AcceptUni(context.Background())
			if err != nil {
				return uniStream{}, err
			}
			if c.account != nil { // one unfinished header keeps the slots of all later streams
				n := c.arrivals.Waiting()
				c.account.Charge((n - slots) * slotCost)
				slots = n
			}
			c.identifying.Add(1)
			return uniStream{c.meter(s, in), c.arrivals.Reserve()}, nil
		},
		serve: func(a uniStream) {
			c.handleError(c.handleUni(a.stream, a.at))
			c.resolveSlot(a.at, nil)
		},
		spawn: c.handlers.Go, crowded: &c.Host.crowded,
	}
	s.run()
}

// exchange is a bidirectional stream.
type exchange struct {
	w transport.SendStream
	r transport.ReceiveStream
	// at is the position in c.arrivals, if hasSlot is set. Streams on parked sockets get a slot to
	// keep published messages in order.
	at      uint64
	hasSlot bool
}

// acceptBi accepts exchanges until the link closes.
func (c *Conn) acceptBi() {
	in := newIntake()
	s := streamServer[exchange]{
		accept: func() (exchange, error) {
			c.awaitRoom(in)
			w, r, err := c.Link.AcceptBi(context.Background())
			if err != nil {
				return exchange{}, err
			}
			x := exchange{w: w, r: c.meter(r, in)}
			if c.overSocket() && c.Link.Info().Dialled && !c.Host.Options.Unordered {
				x.at, x.hasSlot = c.arrivals.Reserve(), true
			}
			return x, nil
		},
		serve: func(x exchange) {
			if k, ok := x.w.(transport.Kindless); ok {
				c.handleError(c.handleKindless(k, x))
			} else {
				c.handleError(c.handleBi(x.w, x.r))
			}
		},
		spawn: c.Host.Tasks.Go, crowded: &c.Host.crowded,
	}
	s.run()
}

// handleError treats a stream handler's error as a protocol violation, unless the stream was reset
// or abandoned or the link closed.
func (c *Conn) handleError(err error) {
	if err == nil {
		return
	}
	r, reset := errors.AsType[*transport.ResetError](err)
	if reset && r.Code == transport.CodeShutdown {
		c.handleLeaving()
	}
	_, closed := errors.AsType[*transport.CloseError](err)
	if !reset && !closed && !errors.Is(err, transport.ErrAbandoned) {
		_ = c.violation(err) // closing the link is all that is needed
	}
}

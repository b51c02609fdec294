package connectors

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/internal/foreign"
	"github.com/weir-agent/weir/weida/queue"
)

// forwarder sends a queue's messages on one connection, and decides which failures cost an attempt.
//
// One bad message can fail all that travel with it: a server refuses a whole batch, or hangs up. So a message
// is blamed only for what happens while it is sent alone, and each redelivery is sent alone.
//
//	the server   among others                  alone
//	is busy      send it again later           the same
//	refuses      send it again, alone          return it to the queue
//	is lost      end; the queue takes it back  return it to the queue, and end
type forwarder struct {
	*Connector
	send     handler
	turn     sync.RWMutex          // write-locked by a message that is sent alone
	failures atomic.Int64          // refusals since the last success
	lost     atomic.Pointer[error] // what ended the connection
}

// forward settles or returns a delivery. An error ends the connection.
func (f *forwarder) forward(ctx context.Context, in *queue.Delivery) error {
	m, err := f.convert(&connector.Message{ID: in.ID, Topic: in.Topic, ContentType: in.ContentType, Body: in.Body})
	if err != nil {
		f.giveBack(in, err)
		return nil
	}
	alone := in.Attempt > 1
	for delay := firstRejectedDelay; ; delay = min(2*delay, maxBusyDelay) {
		tried, err := f.try(ctx, m, alone)
		refused := errors.Is(err, foreign.ErrRefused)
		switch {
		case err == nil:
			in.Ack()
			f.Forwarded.Add(1)
			if f.failures.Swap(0) > 0 {
				f.setState(nil)
			}
			return nil
		case errors.Is(err, foreign.ErrBusy):
			if delay >= maxRejectedDelay { // shorter waits are ordinary backpressure
				f.noteRefusal(err)
			}
			beat.Sleep(ctx, delay)
		case refused && alone:
			f.noteRefusal(err)
			f.giveBack(in, err)
			return nil
		case refused:
			alone = true
		default:
			stopping := errors.Is(context.Cause(ctx), context.Canceled)
			if tried && alone && !stopping {
				in.Requeue()
			}
			return err
		}
	}
}

// try sends m once, unless the connection has failed before its turn.
func (f *forwarder) try(ctx context.Context, m *connector.Message, alone bool) (tried bool, err error) {
	turn := f.turn.RLocker()
	if alone {
		turn = &f.turn
	}
	turn.Lock()
	defer turn.Unlock()
	if lost := f.lost.Load(); lost != nil {
		return false, *lost
	}
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	err = f.send(ctx, m)
	if err != nil && !errors.Is(err, foreign.ErrRefused) && !errors.Is(err, foreign.ErrBusy) {
		f.lost.CompareAndSwap(nil, new(err))
	}
	return true, err
}

func (f *forwarder) giveBack(in *queue.Delivery, why error) {
	f.warn("a message stays in the queue", why)
	in.Requeue()
}

// noteRefusal marks the connector as degraded, unless other messages are passing.
func (f *forwarder) noteRefusal(err error) {
	if f.failures.Add(1) > 1 && f.State() == nil {
		f.setState(err)
	}
}

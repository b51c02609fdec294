// Package flow lets a sink and the drain talk during a call to Deliver: the sink reports that bytes
// are moving and which records are delivered, and the drain asks it to start nothing new.
//
// All methods of a nil *Call do nothing, so a sink works the same without a drain.
package flow

import (
	"context"
	"sync/atomic"
	"time"
)

// Call is one call to a sink's Deliver method. Its methods are safe for concurrent use.
type Call struct {
	// Sink is the sink that the drain calls.
	Sink any
	// Patient is the call's context without its fixed deadline.
	Patient context.Context
	// Started is when the call began.
	Started time.Time
	// Stop is set when the drain is stopping.
	Stop *atomic.Bool
	// Done has a flag for each record, or is nil if the drain does not need them.
	Done []atomic.Bool
	// Ordered is set if no record may be delivered after one that is not.
	Ordered bool

	taken atomic.Bool
	moved atomic.Int64 // time from Started to the last progress
}

// OrderKeeper is implemented by sinks that may honor Call.Ordered. Under that rule, the others get
// one record per call.
type OrderKeeper interface{ KeepsOrder() bool }

type key struct{}

// With returns a context that carries c.
func With(ctx context.Context, c *Call) context.Context { return context.WithValue(ctx, key{}, c) }

// Take returns the call in ctx, and a context that expires only if the sink stops reporting
// progress. If the drain calls another sink, which wraps this one, it returns ctx and nil: the
// wrapper may have changed the batch, and has the last word on each record.
func Take(ctx context.Context, sink any) (context.Context, *Call) {
	c, _ := ctx.Value(key{}).(*Call)
	if c == nil || c.Sink != sink {
		return ctx, nil
	}
	c.taken.Store(true)
	return c.Patient, c
}

// Taken reports whether the sink called Take.
func (c *Call) Taken() bool { return c != nil && c.taken.Load() }

// Progress reports that bytes were sent or an answer arrived.
func (c *Call) Progress() {
	if c != nil {
		c.moved.Store(int64(time.Since(c.Started)))
	}
}

// LastProgress returns the time of the last Progress, or Started.
func (c *Call) LastProgress() time.Time { return c.Started.Add(time.Duration(c.moved.Load())) }

// Delivered reports that the outcome of record i will be sinks.Delivered.
func (c *Call) Delivered(i int) {
	if c != nil && c.Done != nil {
		c.Done[i].Store(true)
	}
}

// Stopping reports whether the sink should leave the records that it has not begun unsent.
func (c *Call) Stopping() bool { return c != nil && c.Stop.Load() }

// KeepOrder reports Ordered.
func (c *Call) KeepOrder() bool { return c != nil && c.Ordered }

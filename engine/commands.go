package engine

import (
	"context"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/wab/record"
)

// These methods call those of the same names on the sink's present drain. A caller gets no drain of its own, because a
// reload or the end of a hold replaces it.

// Flush makes the drain send its records without a linger from now on.
func (d *Delivery) Flush() { d.State().drain.Flush() }

// EndLinger makes the drain send the records that linger at present.
func (d *Delivery) EndLinger() { d.State().drain.EndLinger() }

// RetryNow ends the drain's backoff.
func (d *Delivery) RetryNow() { d.State().drain.RetryNow() }

// SetAside makes a dead letter of a record that blocks later ones.
func (d *Delivery) SetAside(ctx context.Context, id record.ID) error {
	return d.State().drain.SetAside(ctx, id)
}

// KeyStats describes the order keys that have a queue.
func (d *Delivery) KeyStats() drain.KeyStats { return d.State().drain.KeyStats() }

// SpillRoom returns how many more bytes busy keys may spill, and the name of the limit that decides it.
func (d *Delivery) SpillRoom() (bytes int64, limit string) { return d.State().drain.SpillRoom() }

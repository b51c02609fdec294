//go:build !nopostgres

package outboxsource

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/sinks"
)

const (
	// standbyInterval is how often a standby looks whether the lease is free.
	standbyInterval = time.Second
	// callsTimeout is how long the end of a term waits for the requests in flight. Later ones cause duplicates.
	callsTimeout = time.Second
	// minRereadInterval keeps an application that updates many failing rows from ending one term after another.
	minRereadInterval = 5 * time.Second
)

// tenure is the relay's hold on the lease. A term is a time in which it holds the lease without a break, on one server.
//
//	role       event                                            next
//	standby    the lease is free                                relaying, in a new term
//	relaying   the lease is renewed, with no holder in between  relaying, in the same term
//	relaying   a sink wants to send, after three quarters of    standby
//	           the lease without a renewal
//	relaying   another holder or server, a lost copy, a problem standby
//	relaying   a stop                                           the lease is free
//
// A standby whose own lease still lasts begins its next term at once.
type tenure struct {
	term    *tracking.Term // nil for a standby
	began   time.Time      // of the term
	terms   uint64
	holder  string
	renewAt time.Time
	// abstainUntil gives a standby the time to take over from a relay that cannot store.
	abstainUntil time.Time
}

// renewIfDue takes or renews the lease if it can, and begins or ends the term accordingly.
func (r *relay) renewIfDue(ctx context.Context) error {
	asked := time.Now()
	if asked.Before(r.renewAt) {
		return nil
	}
	values, err := r.db.first(ctx, r.table.renewSQL(r.me, r.o.Lease))
	if err != nil {
		return fmt.Errorf("renew the lease: %w", err)
	}
	if len(values) != 3 || values[2] != r.table.server { // a pooler has hidden a restart or a failover
		return errChanged
	}
	hasLease := values[0] == "t"
	previous := values[1]
	until := asked.Add(r.o.Lease * 3 / 4)
	goesOn := hasLease && previous == r.me && r.term != nil && r.term.Extend(until)
	if !goesOn {
		r.endTerm(ctx, callsTimeout)
	}
	if !hasLease {
		r.holder = sinks.CleanReason(previous)
		r.renewAt = asked.Add(min(standbyInterval, r.o.Lease/4))
		return nil
	}
	r.holder = r.me
	r.renewAt = asked.Add(r.o.Lease / 4)
	if !goesOn {
		r.term = r.host.Copies.Begin(until)
		r.began = asked
		r.terms++
	}
	return nil
}

// reviewTerm ends a term that the engine has ended, or in which the copies no longer match the table.
func (r *relay) reviewTerm(ctx context.Context) {
	if r.term == nil {
		return
	}
	why := r.term.Err()
	// The old copy of a corrected row would block its key, and the new copy comes after the key's later rows.
	if why == nil && r.survey.holdsSuperseded && time.Since(r.began) >= minRereadInterval {
		why = errors.New("a row in the dead-letter queue has been updated")
	}
	if why != nil {
		r.host.Logger.Info("the outbox will be read again from its first row", "source", r.host.Name, "reason", why)
		r.endTerm(ctx, callsTimeout)
	}
}

// endTerm withdraws all copies. It waits for the requests in flight, so that their rows are not sent again.
func (r *relay) endTerm(ctx context.Context, patience time.Duration) {
	if r.term == nil {
		return
	}
	r.term.End()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_ = r.host.Copies.AwaitCalls(ctx) // the rows of a later answer stay in the table
	r.collect()
	r.window.endTerm()
	r.term = nil
	r.renewAt = time.Time{}
	r.forgetPolls()
	r.forgetSurvey()
}

// resign ends the term, finishes its rows and frees the lease. If it fails, the lease expires.
func (r *relay) resign(ctx context.Context, patience time.Duration) error {
	r.endTerm(ctx, patience)
	r.renewAt = time.Time{}
	if r.table == nil || r.holder != r.me {
		return nil
	}
	r.holder = ""
	r.finishAt = time.Time{}
	finishErr := r.finish(ctx)
	_, err := r.db.each(ctx, r.table.releaseSQL(r.me), nil)
	return errors.Join(finishErr, err)
}

// handOver lets a standby take over at once, without duplicates.
func (r *relay) handOver(ctx context.Context, patience time.Duration) {
	r.endTerm(ctx, patience)
	if r.holder == r.me && !r.db.isOpen() {
		_ = r.db.connect(ctx) // without it, resign fails. Its statements are safe on any server.
	}
	if err := r.resign(ctx, 0); err != nil {
		r.host.Logger.Warn("cannot hand the outbox over; a standby may wait for the lease, and send some rows again",
			"source", r.host.Name, "error", sinks.CleanReason(err.Error()))
	}
}

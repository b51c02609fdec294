//go:build !nopostgres

package outboxsource

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
)

const (
	// inspectInterval is how soon the relay notices a change of rights, indexes or statistics.
	inspectInterval = 5 * time.Second
	// finishRows limits the rows of one statement that deletes or marks.
	finishRows = 5000
)

// relay does the work of a Source, one step at a time. One goroutine uses it.
type relay struct {
	o        *Options
	host     Host
	me       string // its name in the lease table
	db       *database
	progress func() // is called within a long step

	table     *table // nil while a problem keeps it from being relayed
	identity  string // of the table that the window's rows are from
	inspectAt time.Time
	window    *window
	tenure
	reader
	gauges

	// finishAt is in the future after a lock has kept rows from being finished.
	finishAt time.Time
	finished uint64
}

func newRelay(o *Options, host Host, me string, progress func()) *relay {
	return &relay{
		o: o, host: host, me: me, progress: progress,
		db:     &database{login: o.login(), preamble: preambleFor(lockTimeout(o))},
		window: newWindow(o.MaxRows),
		reader: reader{encoder: newEncoder(host.Hostname, host.Name), fetchRows: maxFetchRows},
	}
}

// lockTimeout is short enough for the lease to be renewed while a migration locks the table.
func lockTimeout(o *Options) time.Duration { return min(time.Second, o.Lease/8) }

// step does what is due. It reads no further rows once stop is closed.
func (r *relay) step(ctx context.Context, stop <-chan struct{}) error {
	r.collect()
	if !time.Now().Before(r.inspectAt) {
		if err := r.inspect(ctx); err != nil {
			return err
		}
	}
	r.reviewTerm(ctx)
	if err := r.renewIfDue(ctx); err != nil {
		return err
	}
	if err := r.finish(ctx); err != nil {
		return err
	}
	if r.term != nil {
		if err := r.poll(ctx, stop); err != nil {
			return err
		}
	}
	return r.countIfDue(ctx)
}

// nextStep returns when something is due.
func (r *relay) nextStep() time.Time {
	next := earlier(r.inspectAt, r.renewAt)
	if r.term != nil {
		next = earlier(next, r.pollAt)
	}
	return next
}

// isUrgent reports whether the next step should not wait for its time.
func (r *relay) isUrgent() bool {
	return r.term != nil && (r.term.Err() != nil || r.canReadOn())
}

// collect notes what the sinks have confirmed.
func (r *relay) collect() {
	if r.term != nil {
		r.window.confirm(r.term.TakeFinished(), time.Now())
	}
}

// inspect checks the tables and the rights. After a problem nothing is sent, and a standby can take over.
func (r *relay) inspect(ctx context.Context) error {
	c, err := r.readCatalog(ctx)
	var t *table
	var p *problem
	switch {
	case err == nil:
		t, p = newTable(r.o, c)
		if p == nil {
			p = t.checkOrderColumns(r.o, r.host.OrderColumns())
		}
	case hasCode(err, insufficientPrivilege) && len(schemasOf(r.o)) > 0:
		p = r.schemaProblem()
	case hasCode(err, lockNotAvailable) && r.table != nil: // a migration must not cost the lease
		r.inspectAt = time.Now().Add(inspectInterval)
		return nil
	default:
		return fmt.Errorf("inspect the table: %w", err)
	}
	if p != nil {
		_ = r.resign(ctx, callsTimeout) // the lease expires otherwise
		r.table = nil
		if p == errReadOnly {
			r.db.close() // the next connection may reach the new primary
		}
		return p
	}
	if t.identity() != r.identity { // other rows may have the versions of those that are confirmed
		r.endTerm(ctx, callsTimeout)
		r.window = newWindow(r.o.MaxRows)
		r.identity = t.identity()
	}
	r.table = t
	r.inspectAt = time.Now().Add(inspectInterval)
	r.noteCatalog(c, time.Now())
	return nil
}

func (r *relay) readCatalog(ctx context.Context) (*catalog, error) {
	values, err := r.db.first(ctx, catalogSQL(r.o))
	if err != nil {
		return nil, err
	}
	c := new(catalog)
	return c, json.Unmarshal([]byte(strings.Join(values, "")), c)
}

func (r *relay) schemaProblem() *problem {
	role := r.db.user
	var grants []string
	for _, schema := range schemasOf(r.o) {
		grants = append(grants, grantSchema(schema, role))
	}
	return newProblem(strings.Join(grants, " "), "the role %s may not use the schema of a table", shown(role))
}

// finish deletes or marks the confirmed rows. That needs no lease.
func (r *relay) finish(ctx context.Context) error {
	for len(r.window.finishing) > 0 && !time.Now().Before(r.finishAt) {
		rows := r.window.finishing[:min(len(r.window.finishing), finishRows)]
		n, err := r.db.each(ctx, r.table.finishSQL(rows), nil)
		if hasCode(err, lockNotAvailable) { // one locked row must not stop the others from being read
			r.finishAt = time.Now().Add(4 * lockTimeout(r.o))
			return nil
		}
		if err == nil && n < len(rows) {
			err = r.checkFinished(ctx, rows)
		}
		if err != nil {
			return fmt.Errorf("finish delivered rows: %w", err)
		}
		r.finishAt = time.Time{}
		r.finished += uint64(n)
		r.window.finished(len(rows))
		r.progress()
	}
	return nil
}

// checkFinished fails if rows are as they were after they have been finished, because they would be sent without end.
func (r *relay) checkFinished(ctx context.Context, rows []*row) error {
	left, err := r.db.first(ctx, r.table.unfinishedSQL(rows))
	if err == nil && left != nil {
		return newProblem("", "a trigger or a rule keeps delivered rows of %s from being deleted or marked: exempt "+
			"weir's role from it", shownTable(r.o.Table))
	}
	return err
}

// describe returns the status after a step that has succeeded, and survey.oldest.
func (r *relay) describe(now time.Time) (stats Status, oldest time.Time) {
	stats = Status{
		Table: r.o.Table, Role: RoleStandby, Name: r.me, Holder: r.holder, MaxRows: r.o.MaxRows,
		EstimatedRows: r.estimatedRows(), UnseenRows: r.unseenRows,
		ReadRows: r.read, FinishedRows: r.finished, Terms: r.terms,
	}
	if r.table != nil {
		stats.Warnings = r.table.warnings
		stats.MissingIndex = r.table.missingIndex
	}
	if !r.finishAt.IsZero() {
		stats.Warnings = append(slices.Clip(stats.Warnings), "another transaction locks delivered rows, so they are "+
			"still in the table: end that transaction")
	}
	if r.term == nil {
		return stats, time.Time{}
	}
	r.surveyIfDue(now)
	stats.Role = RoleRelaying
	stats.OpenRows = r.survey.open
	stats.HeldRows = r.survey.held
	stats.DeadRows = r.survey.dead
	stats.UnsendableRows = r.survey.unsendable
	stats.PollSeconds = r.pollTime.Seconds()
	if r.hasUnread && r.window.isStuck(now) {
		stats.Limit = r.window.limit()
	}
	return stats, r.survey.oldest
}

// unfinished returns the copies that a sink has yet to confirm.
func (r *relay) unfinished() []tracking.Copy {
	if r.term == nil {
		return nil
	}
	return r.term.Unfinished()
}

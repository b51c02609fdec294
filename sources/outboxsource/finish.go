//go:build !nopostgres

package outboxsource

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/weir-agent/weir/sinks"
)

const (
	// finishRows limits the rows of one statement that deletes or marks.
	finishRows = 5000
	// finishDelay is how long confirmed rows are collected for one statement. It limits the duplicates after a crash.
	finishDelay = 100 * time.Millisecond
	// finishTurn is how long the relay starts such statements before it does its other work.
	finishTurn = 250 * time.Millisecond
)

// finisher is the state of the statements that delete or mark rows.
type finisher struct {
	finishSize statementSize
	finishAt   time.Time // unless a whole statement's rows wait
	// isTableLocked is set if the last statement could not lock the table.
	isTableLocked bool
	finished      uint64
	// keptReason names the row that the database has last refused to finish, and says why.
	keptReason string
}

// finishDueAt returns when confirmed rows are to be finished, if there are any.
func (r *relay) finishDueAt() (at time.Time, isDue bool) {
	w := r.window
	switch {
	case len(w.finishing) == 0:
		return w.retryKeptAt, len(w.kept) > 0
	case len(w.finishing) >= min(r.finishSize.rows, r.worthwhile()) && !r.isTableLocked:
		return time.Time{}, true
	}
	return r.finishAt, true
}

func (r *relay) finishIfDue(ctx context.Context) error {
	if at, isDue := r.finishDueAt(); !isDue || time.Now().Before(at) {
		return nil
	}
	r.window.retryKept(time.Now())
	return r.finish(ctx)
}

// finish deletes or marks the confirmed rows, for one turn. That needs no lease.
func (r *relay) finish(ctx context.Context) error {
	w := r.window
	r.finishAt = time.Now().Add(finishDelay)
	for end := time.Now().Add(finishTurn); len(w.finishing) > 0 && time.Now().Before(end); {
		rows := w.finishing[:min(len(w.finishing), r.finishSize.rows)]
		began := time.Now()
		n, stillThere, err := r.finishSome(ctx, rows)
		r.isTableLocked = isTableLock(err)
		switch {
		case r.isTableLocked: // the rows can still be read
			r.finishAt = time.Now().Add(lockTimeout(r.o))
			return nil
		case isRefusal(err) && len(rows) > 1:
			r.finishSize.failed(len(rows))
		case isRefusal(err):
			r.noteKept(rows[0], err.Error())
			w.finished(1, map[int]string{0: rows[0].xmin}, time.Now())
		case err != nil:
			return fmt.Errorf("finish delivered rows: %w", err)
		default:
			r.finishSize.succeeded(len(rows), time.Since(began))
			r.finished += uint64(n)
			w.finished(len(rows), stillThere, time.Now())
		}
		r.progress()
	}
	return nil
}

// finishSome runs one statement. stillThere is as for window.finished.
func (r *relay) finishSome(ctx context.Context, rows []*row) (n int, stillThere map[int]string, err error) {
	stillThere = map[int]string{}
	n, err = r.db.each(ctx, r.table.finishSQL(rows, timeoutFor(r.o, len(rows))), func(values [][]byte) error {
		if len(values) != 2 { // it is the result of a change of settings
			return nil
		}
		number, err := strconv.Atoi(string(values[0]))
		if err != nil || number < 1 || number > len(rows) {
			return fmt.Errorf("the server has sent the row number %q", values[0])
		}
		stillThere[number-1] = string(values[1])
		r.noteKept(rows[number-1], "a trigger or a rule keeps it")
		return nil
	})
	if err == nil && n < len(rows) && !r.table.hasTriggers {
		r.inspectAt = time.Time{} // a trigger may be new
	}
	return n, stillThere, err
}

func (r *relay) noteKept(kept *row, why string) {
	r.keptReason = sinks.CleanReason(fmt.Sprintf("%s: %s", r.table.nameOf(kept.key), why))
}

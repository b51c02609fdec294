//go:build !nopostgres

package outboxsource

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
)

const (
	// statisticsLag is how long another session may keep its counts of inserts and deletes to itself.
	statisticsLag = 12 * time.Second
	// A table that keeps its delivered rows has no statistics about those that wait. The relay counts up to maxCounted of
	// them, at most every countInterval.
	maxCounted       = 1_000_000
	countInterval    = 10 * time.Second
	maxCountInterval = 2 * time.Minute
	// gaugeShare makes the pause after a count or a survey that many times as long as the work.
	gaugeShare = 100
)

// gauges has the figures that only the status needs.
type gauges struct {
	serverAhead time.Duration // of this machine's clock
	// counted is the number of waiting rows, from the statistics or from a count.
	counted int64
	countAt time.Time

	// inserted and deleted are the statistics from before the rows that this relay should have seen.
	inserted, deleted int64
	unseenRows        int64

	survey       survey
	sinkProgress []tracking.Progress
	surveyAt     time.Time
}

func (g *gauges) forgetSurvey() {
	g.survey = survey{}
	g.sinkProgress = nil
	g.surveyAt = time.Time{}
}

func (r *relay) noteCatalog(c *catalog, now time.Time) {
	r.serverAhead = time.UnixMicro(int64(c.Now * 1e6)).Sub(now)
	if r.table.done == nil {
		r.counted = c.Outbox.LiveRows
	}
	mayCountOthers := r.term == nil || now.Sub(r.began) < statisticsLag // the rows of the previous relay
	wasReset := c.Outbox.Inserted < r.inserted
	if mayCountOthers || wasReset {
		r.inserted = c.Outbox.Inserted
		r.deleted = c.Outbox.Deleted
	}
	r.unseenRows = 0
	if r.readRows == 0 { // a rollback counts as an insert too, but not as a delete
		r.unseenRows = max(min(c.Outbox.Inserted-r.inserted, c.Outbox.Deleted-r.deleted), 0)
	}
}

func (r *relay) countIfDue(ctx context.Context) error {
	began := time.Now()
	if !r.db.isOpen() || r.table.done == nil || r.sawAll || began.Before(r.countAt) {
		return nil
	}
	values, err := r.db.first(ctx, r.table.countSQL(maxCounted))
	r.countAt = began.Add(min(max(countInterval, gaugeShare*time.Since(began)), maxCountInterval))
	if err != nil {
		return fmt.Errorf("count the rows: %w", err)
	}
	r.counted, err = strconv.ParseInt(strings.Join(values, ""), 10, 64)
	return err
}

func (r *relay) estimatedRows() int64 {
	if r.sawAll {
		return int64(r.listed)
	}
	return max(r.counted, int64(r.listed))
}

// unreadRows estimates how many rows wait in the table that have not been read.
func (r *relay) unreadRows() int64 {
	if !r.hasUnread {
		return 0
	}
	return max(r.estimatedRows()-int64(len(r.window.present)), 1)
}

func (r *relay) surveyIfDue(now time.Time) {
	if now.Before(r.surveyAt) && len(r.window.copies) > 0 {
		return
	}
	r.survey = r.window.survey(r.unfinished())
	r.sinkProgress = r.host.Copies.Progress()
	r.surveyAt = now.Add(min(gaugeShare*time.Since(now), time.Second))
}

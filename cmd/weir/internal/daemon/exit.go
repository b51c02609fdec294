package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// ErrUndelivered is the error of Run if fail_if_undelivered is set and something is left. The last line of the log
// output has the counts.
var ErrUndelivered = errors.New("not everything was delivered")

const (
	// exitPollInterval is how often deliverRest looks whether it is done.
	exitPollInterval = 20 * time.Millisecond
	// deliverRest ends the drains' pauses every exitRetryInterval, and at least exitRetries times.
	exitRetryInterval = time.Second
	exitRetries       = 4
)

// deliverRest waits until the tailed files are read and the sinks that are not paused have everything, or until the
// deadline. No other records arrive any more.
func (d *Daemon) deliverRest(deadline, exit time.Time) {
	d.log.Info("delivering before exit", "records", d.remaining().records, "for_at_most",
		time.Until(deadline).Round(time.Second))
	d.notifyState(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", time.Until(exit).Microseconds()))
	for _, v := range d.deliveries {
		v.drain.Flush()
	}
	interval := min(exitRetryInterval, time.Until(deadline)/exitRetries)
	var retryAt time.Time
	for now := time.Now(); now.Before(deadline) && d.hasWork(); now = time.Now() {
		if !now.Before(retryAt) { // a hold or a backoff may be longer than the time that is left
			for _, v := range d.deliveries {
				v.drain.RetryNow()
			}
			retryAt = now.Add(interval)
		}
		time.Sleep(exitPollInterval)
	}
}

// awaitFiles waits until the tailed files are read, or until the deadline.
func (d *Daemon) awaitFiles(deadline time.Time) {
	for d.sources.ReadsFiles() && time.Now().Before(deadline) {
		time.Sleep(exitPollInterval)
	}
}

// hasWork asks the files first, because their lines go to the backlog.
func (d *Daemon) hasWork() bool {
	return d.sources.ReadsFiles() || slices.ContainsFunc(d.deliveries, (*delivery).hasWork)
}

// hasWork reports whether the drain has records that it will try to deliver.
func (v *delivery) hasWork() bool {
	backlog := int64(0)
	for _, s := range v.shards { // before the letters, which come from it
		backlog += s.Stats().BacklogRecords
	}
	dead := v.dead.Stats()
	return backlog+dead.Parked+dead.Requeued > 0 && !v.stats().Paused
}

// remains counts what is not delivered.
type remains struct {
	records     int64 // in the log, parked or requeued
	final       int64 // dead letters
	missingKeys int   // the records that need them are not counted

	unreadBytes     int64 // in tailed files
	unreadablePaths int   // their text is not counted
}

func (r remains) any() bool { return r != remains{} }

// remaining does no I/O, so it works on a disk that hangs.
func (d *Daemon) remaining() (r remains) {
	r.unreadBytes, r.unreadablePaths = d.sources.UnreadFiles()
	for _, s := range d.wab.Shards() {
		r.records += s.Stats().BacklogRecords
	}
	for _, store := range d.letters() {
		st := store.Stats()
		r.records, r.final = r.records+st.Parked+st.Requeued, r.final+st.Letters-st.Parked-st.Requeued
	}
	r.missingKeys = len(d.codec.Missing())
	return r
}

// logStopped writes the daemon's last line.
func (d *Daemon) logStopped(r remains) {
	attrs := []any{"records_remaining", r.records, "dead_letters", r.final}
	if r.unreadBytes > 0 {
		attrs = append(attrs, "unread_bytes", r.unreadBytes)
	}
	if r.unreadablePaths > 0 {
		attrs = append(attrs, "unreadable_paths", r.unreadablePaths)
	}
	if r.missingKeys > 0 {
		attrs = append(attrs, "missing_keys", r.missingKeys)
	}
	level := slog.LevelInfo
	switch cfg := d.config(); {
	case r.any() && cfg.FailIfUndelivered:
		level = slog.LevelError
	case r.any() && cfg.DeliverBeforeExit > 0:
		level = slog.LevelWarn
	}
	d.unlimited.Log(context.Background(), level, "stopped", attrs...)
}

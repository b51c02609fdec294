package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// exitPollInterval is how often deliverRest looks whether it is done.
const exitPollInterval = 20 * time.Millisecond

// deliverRest waits until the sinks that are not paused have everything, or until the deadline. No new
// records arrive any more.
func (d *Daemon) deliverRest(deadline, exit time.Time) {
	d.log.Info("delivering before exit", "records", d.remaining().records, "for_at_most",
		time.Until(deadline).Round(time.Second))
	d.notifyState(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", time.Until(exit).Microseconds()))
	for _, v := range d.deliveries {
		v.drain.Flush()
	}
	for time.Now().Before(deadline) && slices.ContainsFunc(d.deliveries, (*delivery).hasWork) {
		time.Sleep(exitPollInterval)
	}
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
	records int64 // in the log, parked or requeued
	final   int64 // dead letters
}

// remaining does no I/O, so it works on a disk that hangs.
func (d *Daemon) remaining() (r remains) {
	for _, s := range d.wab.Shards() {
		r.records += s.Stats().BacklogRecords
	}
	for _, store := range d.letters() {
		st := store.Stats()
		r.records, r.final = r.records+st.Parked+st.Requeued, r.final+st.Letters-st.Parked-st.Requeued
	}
	return r
}

// logStopped writes the daemon's last line.
func (d *Daemon) logStopped(r remains) {
	level, attrs := slog.LevelInfo, []any{"records_remaining", r.records, "dead_letters", r.final}
	missing := len(d.codec.Missing())
	if missing > 0 { // the records that need them are not counted
		attrs = append(attrs, "missing_keys", missing)
	}
	if d.config().DeliverBeforeExit > 0 && (r != remains{} || missing > 0) {
		level = slog.LevelWarn
	}
	d.unlimited.Log(context.Background(), level, "stopped", attrs...)
}

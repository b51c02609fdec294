package daemon

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/history"
	"github.com/weir-agent/weir/internal/units"
)

const (
	// outageBad is how long delivery may fail before the level becomes "bad".
	outageBad = time.Minute
	// The level is "bad" if the log will be full within fullBad, and "warn" if within fullWarn.
	fullBad, fullWarn = time.Hour, 24 * time.Hour
	// skipBad is how long the level stays "bad" after a sink skipped records at its limit.
	skipBad = time.Hour
	// maxRestartGap is the longest downtime of weir across which an outage counts as the same one.
	maxRestartGap = 5 * time.Minute
	// orderLag is how far a sink that keeps the order is behind before the status blames that.
	orderLag = 3 * time.Second
	// trendSpan is the window for measuring the log's growth.
	trendSpan = 10 * time.Minute
)

// situation holds the inputs to the summary that are not in the status.
type situation struct {
	now           time.Time
	refusingSince time.Time     // zero if records are accepted
	outageSince   time.Time     // start of the oldest ongoing outage; zero if there is none
	someDelivered bool          // records were delivered during the outage
	lastOutage    string        // describes the last outage, if it is over
	growth        float64       // log growth in bytes per second
	minFree       int64         // wab.min_free_bytes
	linger        time.Duration // drain.linger
}

// summarize describes whether records are accepted, whether they are delivered, and how long the
// disk space will last.
func summarize(st *admin.Status, s situation) admin.Answers {
	return admin.Answers{Accepted: accepted(st, s), Delivered: delivered(st, s), Space: space(st, s)}
}

func good(format string, args ...any) admin.Answer {
	return admin.Answer{Level: "good", Text: fmt.Sprintf(format, args...)}
}

// counted formats n with its noun, as in "1 record" and "2 records".
func counted[N int | int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

func waiting(records int64) string {
	if records == 1 {
		return "1 record is waiting"
	}
	return counted(records, "record") + " are waiting"
}

// since formats a time and how long ago it was, as in "since 02:13 (25 min ago)".
func since(t, now time.Time) string {
	layout := "15:04"
	if now.Sub(t) > 20*time.Hour {
		layout = "Jan 2, 15:04"
	}
	return fmt.Sprintf("since %s (%s ago)", t.Format(layout), units.RoundTime(now.Sub(t)))
}

// refusing reports whether pushes are refused. A failed delivery also clears Ready, but does not
// affect pushes.
func refusing(st *admin.Status) bool {
	return st.Full || st.LowSpace || slices.ContainsFunc(st.Sinks, func(s admin.SinkState) bool { return s.Refusing }) ||
		slices.ContainsFunc(st.Shards, func(s admin.Shard) bool { return s.Writable && !s.Accepting })
}

func accepted(st *admin.Status, s situation) admin.Answer {
	if !refusing(st) {
		a := admitted(st.Sources, s.now)
		if warnings := fileWarnings(st.FileSource); a.Level == "good" && len(warnings) > 0 {
			return admin.Answer{
				Level: "warn", Text: "Records are being accepted, but followed files need attention.", More: warnings[0],
			}
		}
		return a
	}
	a := admin.Answer{Level: "bad", Text: "weir is refusing new records.", More: strings.Join(st.NotReady, ". ")}
	if !s.refusingSince.IsZero() {
		a.Text = "weir has been refusing new records " + since(s.refusingSince, s.now) + "."
	}
	return a
}

// delivered adds to the progress of the drains what they do not see: records that need a key, cannot
// be read, were given up, or belong to no sink.
func delivered(st *admin.Status, s situation) admin.Answer {
	a := progress(st, s)
	if len(st.MissingKeys) > 0 {
		return admin.Answer{
			Level: "bad", Text: "Records are waiting for the missing key " + strings.Join(st.MissingKeys, " and ") + ".",
			More: "Put it back among the keys and run: weir reload. To see what needs it, run: weir key list",
		}
	}
	if stalled, ok := unreadable(st.Shards, s.now); ok && a.Level != "bad" {
		a = stalled
	}
	var discarded, orphans int64
	for i := range st.Sinks {
		sink, n := &st.Sinks[i], int64(0)
		for _, sh := range sink.Shards {
			n += int64(sh.Drain.Discarded)
		}
		if discarded += n; sink.LastSkip != nil && s.now.Sub(*sink.LastSkip) < skipBad {
			return admin.Answer{
				Level: "bad",
				Text:  fmt.Sprintf("Sink %s has lost %s to the limit on its backlog.", sink.Name, counted(n, "record")),
				More: fmt.Sprintf("It last skipped its oldest records at %s. %s", sink.LastSkip.Format("15:04"),
					cmp.Or(a.More, "It is delivering the others")),
			}
		}
	}
	for _, r := range st.RemovedSinks {
		orphans += r.Records
	}
	switch {
	case a.Level != "good":
	case st.Quarantine.Unreadable > 0:
		return admin.Answer{
			Level: "warn", Text: "Records in " + counted(st.Quarantine.Unreadable, "segment") + " could not be read.",
			More: "weir delivers them once it can, and tries again on weir reload. See weir quarantine list",
		}
	case orphans > 0:
		return admin.Answer{Level: "warn", Text: "Removed sinks have left " + counted(orphans, "dead letter") + "."}
	case discarded > 0 && st.BacklogRecords == 0:
		a.Text = "weir discarded " + counted(discarded, "record") + "; the others have been delivered."
	}
	return a
}

// unreadable describes the first shard whose reads fail. Its drain waits, and so looks healthy.
func unreadable(shards []admin.Shard, now time.Time) (a admin.Answer, ok bool) {
	for _, sh := range shards {
		for _, f := range sh.Faults {
			if f.Step != "read" {
				continue
			}
			a = admin.Answer{
				Level: "warn", Text: "Delivery has been waiting for an unreadable segment " + since(f.Since, now) + ".",
				More: "Check the disk and the file. After wab.read_timeout, weir goes on with later records",
			}
			if now.Sub(f.Since) >= outageBad {
				a.Level = "bad"
			}
			return a, true
		}
	}
	return a, false
}

func progress(st *admin.Status, s situation) admin.Answer {
	bad, all, worst := 0, 0, admin.Drain{}
	var failing []string // sink names
	for i := range st.Sinks {
		for _, sh := range st.Sinks[i].Shards {
			all++
			switch sh.Drain.State {
			case "idle", "delivering", "paused":
			default:
				bad++
				worst = sh.Drain
				if name := st.Sinks[i].Name; !slices.Contains(failing, name) {
					failing = append(failing, name)
				}
			}
		}
	}
	switch {
	case st.Paused:
		return admin.Answer{
			Level: "warn", Text: "Delivery is paused; " + waiting(st.BacklogRecords) + ".",
			More: "To resume, run: weir drain resume",
		}
	case bad > 0:
		a := admin.Answer{
			Level: "warn", Text: "Nothing has been delivered",
			More: strings.ToUpper(worst.Words[:1]) + worst.Words[1:],
		}
		if len(st.Sinks) > 1 {
			a.Text += " to " + strings.Join(failing, " and ")
		}
		if s.someDelivered {
			a.Text = strings.Replace(a.Text, "Nothing has been delivered", "Delivery", 1) + " has been failing"
		}
		if bad < all && bad != len(failing)*len(st.Shards) {
			a.Text = fmt.Sprintf("Delivery has been failing on %d of %d shards", bad, all)
		}
		if worst.InTheWay != "" { // the command first, because a long text is cut
			a.More += ". Last error: " + worst.LastError
		} else if worst.LastError != "" {
			a.More = "Last error: " + worst.LastError + ". " + a.More
		}
		if !s.outageSince.IsZero() {
			a.Text += " " + since(s.outageSince, s.now)
			if s.now.Sub(s.outageSince) >= outageBad {
				a.Level = "bad"
			}
		}
		a.Text += "."
		return a
	case st.DeadLetters.Final > 0:
		return admin.Answer{
			Level: "warn", Text: "The endpoint rejected " + counted(st.DeadLetters.Final, "record") + ".",
			More: "They are kept as dead letters; other records are still delivered. To inspect, requeue or drop " +
				"them, use the page that weir open shows, or weir deadletter list",
		}
	case st.DeadLetters.Parked+st.DeadLetters.Requeued > 0:
		a := admin.Answer{
			Level: "warn", Text: waiting(st.DeadLetters.Records) + " for another try.",
			More: "weir retries them by itself; other records are still delivered. See weir deadletter list",
		}
		if why := lastError(st); why != "" {
			a.More = "Last error: " + strings.TrimSuffix(why, ":") + ". " + a.More
		}
		return a
	case st.BacklogRecords == 0:
		return admin.Answer{Level: "good", Text: "Everything has been delivered.", More: s.lastOutage}
	case st.OldestAgeSeconds > trendSpan.Seconds():
		return admin.Answer{
			Level: "warn", Text: fmt.Sprintf("Delivery is %s behind.",
				units.RoundTime(seconds(st.OldestAgeSeconds))),
			More: cmp.Or(slowedByOrder(st, s),
				"Records arrive faster than the endpoint accepts them, or weir is catching up after an outage"),
		}
	}
	return admin.Answer{
		Level: "good", Text: "Records are being delivered.", More: cmp.Or(slowedByOrder(st, s), s.lastOutage),
	}
}

// slowedByOrder explains that a sink which works is behind because it keeps the order, or returns "".
func slowedByOrder(st *admin.Status, s situation) string {
	for i := range st.Sinks {
		sink := &st.Sinks[i]
		if sink.OrderedBy == "" || seconds(sink.OldestAgeSeconds) < s.linger+orderLag {
			continue
		}
		who := "Delivery"
		if len(st.Sinks) > 1 {
			who += " to " + sink.Name
		}
		return fmt.Sprintf("%s is %s behind, because it sends one request at a time to keep the order. "+
			"If the order does not matter, change %s", who, units.RoundTime(seconds(sink.OldestAgeSeconds)), sink.OrderedBy)
	}
	return ""
}

// lastError returns the most recent delivery error of any sink, or "".
func lastError(st *admin.Status) (text string) {
	var latest time.Time
	for i := range st.Sinks {
		all := []admin.Drain{st.Sinks[i].Requeued}
		for _, sh := range st.Sinks[i].Shards {
			all = append(all, sh.Drain)
		}
		for _, d := range all {
			if d.LastErrorTime != nil && d.LastErrorTime.After(latest) {
				text, latest = d.LastError, *d.LastErrorTime
			}
		}
	}
	return text
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func space(st *admin.Status, s situation) admin.Answer {
	left, limit := st.MaxBytes-st.UsedBytes, "log"
	if free := st.FreeBytes - max(s.minFree, 0); st.DiskBytes > 0 && free < left {
		left, limit = free, "file system"
	}
	used := fmt.Sprintf("%s of %s used", units.RoundSize(st.UsedBytes), units.RoundSize(st.MaxBytes))
	switch {
	case st.LowSpace:
		return admin.Answer{
			Level: "bad", Text: "The file system is full.",
			More: "Free some disk space; weir recovers automatically",
		}
	case st.Full:
		return admin.Answer{
			Level: "bad", Text: "The log is full.",
			More: used + ". Space is freed as records are delivered: repair the sink, raise wab.max_bytes and " +
				"restart, or give up a sink's backlog with weir drain discard",
		}
	case s.growth <= 0:
		return admin.Answer{Level: "good", Text: "The log has space and is not growing.", More: used}
	}
	full := fullWarn * 365
	if soon := float64(left) / s.growth; soon < full.Seconds() {
		full = seconds(soon)
	}
	a := admin.Answer{Level: "good", Text: "The log has space for more than a day at this rate.", More: used}
	if full < fullWarn {
		a.Level, a.Text = "warn", fmt.Sprintf("The %s will be full in about %s at this rate.", limit,
			units.RoundTime(max(full.Round(time.Minute), time.Minute)))
	}
	if full < fullBad {
		a.Level = "bad"
	}
	return a
}

// trend samples the status into the history, and tracks when weir started refusing records.
type trend struct {
	history *history.History

	mu            sync.Mutex
	refusingSince time.Time // guarded by mu, as are the fields below
	last          sampleTotals
	started       bool
}

// sampleTotals holds the counters at the time of a sample.
type sampleTotals struct {
	at                          time.Time
	accepted, delivered, errors uint64
	acks                        []admin.Bucket
}

// observeRefusing records whether pushes are refused, and logs a change. It returns when the refusals
// began, or zero.
func (t *trend) observeRefusing(st *admin.Status, now time.Time, log *slog.Logger) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch is, was := refusing(st), !t.refusingSince.IsZero(); {
	case is && !was:
		t.refusingSince = now
		log.Error("refusing new records", "why", strings.Join(st.NotReady, ". "))
	case was && !is:
		log.Info("accepting records again", "refused_for", now.Sub(t.refusingSince).Round(time.Second))
		t.refusingSince = time.Time{}
	}
	return t.refusingSince
}

// outage returns when the ongoing outage began. noticed is when this process first saw it. It may have
// begun before a restart, but not before oldest, the time of the oldest waiting record. If noticed is
// zero, outage describes the last past outage instead.
func (t *trend) outage(noticed, oldest, now time.Time) (since time.Time, lastOutage string) {
	from, to := t.history.LastOutage(now)
	switch {
	case noticed.IsZero() && from.IsZero():
		return noticed, ""
	case noticed.IsZero():
		return noticed, fmt.Sprintf("Deliveries last failed from %s to %s", from.Format("15:04"), to.Format("15:04"))
	case from.IsZero() || noticed.Sub(to) >= maxRestartGap:
		return noticed, ""
	}
	if from.Before(oldest) {
		from = oldest
	}
	if from.Before(noticed) {
		return from, ""
	}
	return noticed, ""
}

// deliveredSince reports whether the history has deliveries that are clearly later than from.
func (t *trend) deliveredSince(from, now time.Time) bool {
	if from.IsZero() {
		return false
	}
	for _, p := range t.history.Since(from.Add(2*history.Step), now) {
		if p.Sample[history.Delivered] > 0 {
			return true
		}
	}
	return false
}

// growth returns the log's recent growth in bytes per second.
func (t *trend) growth(used int64, now time.Time) float64 {
	past := t.history.Since(now.Add(-trendSpan), now)
	if len(past) == 0 || now.Sub(past[0].At) < history.Step {
		return 0
	}
	return (float64(used) - float64(past[0].Sample[history.Used])) / now.Sub(past[0].At).Seconds()
}

// sample adds the activity since the previous sample to the history.
func (t *trend) sample(st *admin.Status, failing bool, now time.Time) error {
	c := sampleTotals{at: now, acks: st.Producers.AckBuckets}
	for _, sh := range st.Shards {
		c.accepted += sh.AppendedRecords
	}
	for i := range st.Sinks {
		for _, sh := range st.Sinks[i].Shards {
			c.delivered += sh.Drain.Delivered
			c.errors += sh.Drain.Failed
		}
	}
	c.delivered /= uint64(len(st.Sinks)) // average over the sinks, for comparison with accepted
	t.mu.Lock()
	defer t.mu.Unlock()
	s := history.Sample{
		history.Backlog: float32(st.BacklogRecords), history.Age: float32(st.OldestAgeSeconds),
		history.Used: float32(st.UsedBytes),
	}
	state := 0
	switch took := now.Sub(t.last.at).Seconds(); {
	case t.last.at.IsZero():
		t.last = c // a rate needs two samples
		return nil
	case took > 0:
		s[history.Accepted] = float32(float64(c.accepted-t.last.accepted) / took)
		s[history.Delivered] = float32(float64(c.delivered-t.last.delivered) / took)
		s[history.Errors] = float32(c.errors - t.last.errors)
		s[history.AckTime] = float32(quantile(c.acks, t.last.acks, 0.99))
	}
	if refusing(st) {
		state |= history.Refusing
	}
	if failing {
		state |= history.Failing
	}
	if !t.started {
		state |= history.Started
	}
	s[history.State] = float32(state)
	t.last, t.started = c, true
	return t.history.Add(now, s)
}

// quantile returns the q-quantile of the observations between two snapshots, as a bucket bound in
// seconds. It returns 0 if there were none.
func quantile(now, before []admin.Bucket, q float64) float64 {
	total := uint64(0)
	counts := make([]uint64, len(now))
	for i, b := range now {
		counts[i] = b.Count
		if i < len(before) {
			counts[i] -= before[i].Count
		}
		total += counts[i]
	}
	seen := uint64(0)
	for i, n := range counts {
		if seen += n; total > 0 && float64(seen) >= q*float64(total) {
			if now[i].Upto == 0 && i > 0 {
				return now[i-1].Upto
			}
			return now[i].Upto
		}
	}
	return 0
}

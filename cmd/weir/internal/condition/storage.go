package condition

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/base/units"
)

// storage finds what is wrong with the stored records. A torn write is nothing: it was never acked.
func (j *judge) storage() {
	st := j.st
	if len(st.MissingKeys) > 0 {
		j.add(admin.Condition{
			Name: "key_missing", Level: admin.Bad,
			Fact: "Records are waiting for the missing key " + strings.Join(st.MissingKeys, " and ") + ".",
			Remedy: "Put it back among the keys and run: weir reload. To see what needs it, run: weir key list. " +
				"To go on without it, run: weir drain skip-unreadable",
		})
	} else if n := st.Quarantine.Unreadable; st.Quarantine.Rereading {
		j.add(admin.Condition{
			Name: "unreadable", Level: admin.Warn,
			Fact:   "Records in " + units.Count(n, "segment") + " are waiting in the quarantine.",
			Remedy: "weir is reading them, and delivers them through the dead-letter queue",
		})
	} else if n > 0 {
		j.add(admin.Condition{
			Name: "unreadable", Level: admin.Warn,
			Fact:   "Records in " + units.Count(n, "segment") + " could not be read.",
			Remedy: "weir delivers them once it can. See weir quarantine list, repair the disk, then run: weir reload",
		})
	}
	for i := range st.Shards {
		for _, f := range st.Shards[i].Faults {
			j.fault(st.Shards[i].Shard, f)
		}
	}
	acknowledged := slices.ContainsFunc(j.Sinks, func(s Sink) bool { return s.Losses.Acknowledged.After(j.LastDamage) })
	if !j.LastDamage.IsZero() && !acknowledged && !j.has("records_damaged") {
		j.add(admin.Condition{
			Name: "damage", Level: admin.Warn, Fact: "weir has found damaged data.",
			Remedy: "Check the disk, and see weir quarantine list",
		})
	}
}

func (j *judge) fault(shard int, f admin.Fault) {
	switch {
	case f.MissingKey: // the disk is not to blame
	case f.Step == "prepare" && (j.st.LowSpace || f.NoSpace): // disk_full or nearly_full has the advice
	case f.Step == "read": // the drain waits, and so looks healthy
		j.add(admin.Condition{
			Name: "read_failing", Level: j.levelSince(f.Since),
			Fact: "Delivery has been waiting for an unreadable segment " + j.since(f.Since) + ".",
			Remedy: lastError(f.Error) +
				"Check the disk and the file. To go on with later records, run: weir drain skip-unreadable",
		})
	default:
		j.add(admin.Condition{
			Name: "log_fault", Level: admin.Warn,
			Fact:   fmt.Sprintf("In shard %d, step %q has been failing %s.", shard, f.Step, j.since(f.Since)),
			Remedy: lastError(f.Error) + "Check the disk and the data directory",
		})
	}
}

// A log that will be full within fullWarn is a condition, and a bad one within fullBad.
const fullBad, fullWarn = time.Hour, 24 * time.Hour

// moreSpace must not advise a restart, which loses the unread lines of deleted files.
const moreSpace = "Restore delivery, or raise wab.max_bytes and run: weir reload"

func nearlyFull(used, limit int64) bool { return limit > 0 && used >= limit/5*4 }

// growing reports whether the log grows because a backlog does. A log whose sinks keep up grows too, but only
// until its segment is full and is recycled.
func (j *judge) growing() bool {
	takesMoreSpace := j.Growth > 0 || j.Growth+j.LetterGrowth > 0
	holdsLog := func(r admin.RemovedSink) bool { return r.HoldsLog }
	isHeld := slices.ContainsFunc(j.st.RemovedSinks, holdsLog)
	return takesMoreSpace && (isHeld || slices.ContainsFunc(j.sinks(), sinkJudge.fallsBehind))
}

func (s sinkJudge) fallsBehind() bool {
	return s.lag() >= lateAfter && s.state.Balance.ClearSeconds == 0
}

// space finds out whether the space will run out.
func (j *judge) space() {
	st := j.st
	if st.Full || st.LowSpace {
		return
	}
	if slices.ContainsFunc(st.Shards, admin.Shard.LacksSegmentSpace) {
		j.add(admin.Condition{
			Name: "nearly_full", Level: admin.Warn, Fact: "The file system has no room for another segment.",
			Remedy: "Pushes are refused once the current segment is full. Free some space outside " + st.DataDir,
		})
	} else if nearlyFull(st.UsedBytes, st.MaxBytes) {
		j.add(admin.Condition{
			Name: "nearly_full", Level: admin.Warn, Fact: "The log is nearly full.",
			Remedy: j.used() + j.holder() + ". Pushes are refused at the limit. " + moreSpace,
		})
	}
	left, limit, remedy := j.secondsUntilLogIsFull(), "log", moreSpace
	free := st.AvailableBytes() - max(j.MinFree, 0)
	if onDisk := secondsToFill(free, j.Growth+j.LetterGrowth); st.DiskBytes > 0 && onDisk < left {
		left = onDisk
		limit = "file system"
		remedy = "Restore delivery, or free some space outside " + st.DataDir
	}
	if !j.growing() {
		left = math.Inf(1)
	}
	for _, s := range j.sinks() {
		if own := secondsToFill(s.BacklogRoom, s.BacklogGrowth); s.BacklogRoom > 0 && s.fallsBehind() && own < left {
			left = own
			limit = "backlog of sink " + s.state.Name
			remedy = "Restore delivery, or raise sink.max_backlog_bytes and run: weir reload"
		}
	}
	if left >= fullWarn.Seconds() {
		return
	}
	full := max(seconds(left).Round(time.Minute), time.Minute)
	level := admin.Warn
	if full < fullBad {
		level = admin.Bad
	}
	j.add(admin.Condition{
		Name: "filling", Level: level,
		Fact:   fmt.Sprintf("The %s will be full in about %s at this rate.", limit, units.RoundTime(full)),
		Remedy: j.used() + j.holder() + ". " + remedy,
	})
}

// secondsUntilLogIsFull allows for a spill, which takes the growth of a backlog until its own room is used up.
func (j *judge) secondsUntilLogIsFull() float64 {
	room := j.st.MaxBytes - j.st.UsedBytes
	byItself := secondsToFill(room, j.Growth)
	if !slices.ContainsFunc(j.st.Sinks, func(s admin.SinkState) bool { return s.Spill != nil }) {
		return byItself
	}
	for _, s := range j.Sinks {
		room += s.SpillRoom
	}
	return min(byItself, secondsToFill(room, j.Growth+j.LetterGrowth))
}

func secondsToFill(bytes int64, perSecond float64) float64 {
	if perSecond <= 0 {
		return math.Inf(1)
	}
	return float64(bytes) / perSecond
}

func (j *judge) goodSpace() string {
	switch {
	case j.growing():
		return "The log has space for more than a day at this rate."
	case j.Growth > 0, j.LetterGrowth > 0:
		return "The log has space."
	}
	return "The log has space and is not growing."
}

func (j *judge) used() string {
	return fmt.Sprintf("%s of %s used", units.RoundSize(j.st.UsedBytes), units.RoundSize(j.st.MaxBytes)) +
		j.letterFiles(", and %s in dead-letter files")
}

// letterFiles formats the size of the dead-letter files. It returns "" if they are small compared with the log.
func (j *judge) letterFiles(format string) string {
	const leastShare = 10
	bytes := j.st.LetterFileBytes()
	if bytes <= j.st.UsedBytes/leastShare {
		return ""
	}
	return fmt.Sprintf(format, units.RoundSize(bytes))
}

// holder names the sink that keeps the log from freeing space, if there are several.
func (j *judge) holder() string {
	for _, r := range j.st.RemovedSinks {
		isLarger := func(s admin.SinkState) bool { return s.BacklogBytes > r.BacklogBytes }
		if r.HoldsLog && !slices.ContainsFunc(j.st.Sinks, isLarger) {
			return fmt.Sprintf(". The removed sink %s has the largest backlog: %s", r.Name,
				units.Count(r.Waiting, "record"))
		}
	}
	for i := range j.st.Sinks {
		if s := &j.st.Sinks[i]; s.HoldsSpace {
			return fmt.Sprintf(". Sink %s has the largest backlog: %s", s.Name, units.Count(s.BacklogRecords, "record"))
		}
	}
	return ""
}

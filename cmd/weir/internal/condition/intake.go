package condition

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/internal/storage/tally"
)

// intake finds the reasons for which pushes are refused.
func (j *judge) intake() {
	st := j.st
	if j.Stopping {
		remedy := "It exits when its requests are answered, or after deliver_before_exit"
		if st.Handoff != nil {
			remedy = "It delivers for up to deliver_before_exit, copies the rest to the bucket, and then exits"
		}
		j.add(admin.Condition{
			Name: "stopping", Level: admin.Warn, Fact: "weir is stopping, and takes no new records.", Remedy: remedy,
		})
		return
	}
	if st.LowSpace {
		needed := "wab.min_free_bytes"
		if st.AvailableBytes() >= j.MinFree {
			needed += " plus the next segment"
		}
		j.add(admin.Condition{
			Name: "disk_full", Level: admin.Bad, Fact: "The file system is full.",
			Remedy: fmt.Sprintf("It has %s free, less than %s.%s Free some space outside %s; "+
				"weir recovers automatically", units.RoundSize(st.FreeBytes), needed,
				j.letterFiles(" Dead-letter files take %s until their records are delivered or dropped."), st.DataDir),
		})
	} else if st.Full {
		j.add(admin.Condition{
			Name: "log_full", Level: admin.Bad, Fact: "The log is full.",
			Remedy: j.used() + j.holder() + ". Space is freed as records are delivered. " + moreSpace,
		})
	}
	for i := range st.Sinks {
		if s := &st.Sinks[i]; s.Refusing {
			j.add(admin.Condition{
				Name: "backlog_full", Level: admin.Bad, Sink: s.Name,
				Fact: fmt.Sprintf("The backlog of sink %s has reached its limit of %s (max_backlog_bytes).", s.Name,
					units.RoundSize(s.MaxBacklogBytes)),
				Remedy: "Pushes are refused until it delivers. Restore delivery, or raise sink.max_backlog_bytes and " +
					"run: weir reload",
			})
		}
	}
	for i := range st.Shards {
		if sh := &st.Shards[i]; sh.Writable && !sh.Accepting {
			remedy := "Check the disk"
			diskRefuses := slices.ContainsFunc(sh.Faults, func(f admin.Fault) bool { return f.Step == "prepare" })
			switch {
			case sh.LacksSegmentSpace():
				remedy = "Free some space"
			case !diskRefuses && st.UsedBytes > st.MaxBytes/2:
				remedy = "The log has no room for another segment. " + moreSpace
			}
			j.add(admin.Condition{
				Name: "cannot_append", Level: admin.Bad,
				Fact:   fmt.Sprintf("Shard %d cannot append and is refusing pushes.", sh.Shard),
				Remedy: "weir retries every second. " + remedy,
			})
		}
	}
	if st.RefusedLately > 0 && (st.FileSource == nil || j.SendersRefused) {
		records := units.Count(st.RefusedLately, "new record")
		if st.FileSource != nil { // the count includes each retry of a line
			records = "new records"
		}
		j.add(admin.Condition{
			Name: "records_refused", Level: admin.Warn,
			Fact:   "weir refused " + records + " in the last 10s.",
			Remedy: "A storage limit was reached or the disk failed. The log output says which",
		})
	} else if j.linesDoNotFit() {
		j.add(admin.Condition{
			Name: "records_refused", Level: admin.Warn,
			Fact:   "weir cannot store the lines of tailed files, although it has no backlog.",
			Remedy: "The buffer may be too small for them. Raise wab.max_bytes, then run: weir reload",
		})
	}
}

// linesDoNotFit reports whether lines are being refused, and delivery cannot make room for them.
func (j *judge) linesDoNotFit() bool {
	st := j.st
	files := st.Files()
	explained := slices.ContainsFunc(j.found, Refuses)
	return st.RefusedLately > 0 && st.BacklogRecords == 0 && files.Waiting() && !explained
}

// sources finds the sources that have just turned a sender away.
func (j *judge) sources() {
	for _, s := range j.st.Sources {
		if i := slices.IndexFunc(j.st.Hubs, func(h admin.Hub) bool { return h.Source == s.Name && h.CutOff != "" }); i >= 0 {
			j.cutOff(j.st.Hubs[i])
			continue
		}
		last := s.LastRefusal
		isRecent := last != nil && !last.Unsigned() && j.Now.Sub(last.Time) < admin.RefusalShown
		showsSignature := isRecent && last.Signature != ""
		if s.Unverified != nil && !showsSignature {
			j.stillUnverified(s.Name, s.Unverified)
		}
		if !isRecent {
			continue
		}
		c := admin.Condition{
			Level: admin.Warn, Source: s.Name,
			Remedy: fmt.Sprintf("Last at %s: %s", last.Time.Format("15:04:05"), last.Reason),
		}
		switch {
		case last.Unverified(): // not red, or any stranger could page the operator
			c.Name = "source_unverified"
			c.Fact = fmt.Sprintf("Source %s is refusing requests that it cannot verify.", s.Name)
		case last.Unrouted:
			c.Name = "source_unrouted"
			c.Fact = fmt.Sprintf("Source %s gets requests that no sink takes.", s.Name)
		case s.Type == "weida": // the edge or the queue keeps them, whatever the reason
			c.Name = "source_busy"
			c.Fact = fmt.Sprintf("Source %s is not taking some records; their senders keep them.", s.Name)
		case last.Temporary:
			c.Name = "source_busy"
			c.Fact = fmt.Sprintf("Source %s is asking senders to try again.", s.Name)
		default:
			c.Name = "source_refusing"
			c.Level = admin.Bad
			c.Fact = fmt.Sprintf("Source %s is refusing senders.", s.Name)
		}
		j.add(c)
	}
}

// stillUnverified keeps a wrong secret or clock in view. Webhooks can be rare, so a quiet minute proves nothing.
func (j *judge) stillUnverified(source string, last *admin.Refusal) {
	j.add(admin.Condition{
		Name: "source_unverified", Level: admin.Warn, Source: source,
		Fact: fmt.Sprintf("Source %s has verified no request since it refused one.", source),
		Remedy: fmt.Sprintf("Last at %s: %s. To clear this, have the provider resend an event",
			last.Time.Format(time.DateTime), last.Reason),
	})
}

// cutOff judges a hub that cannot consume its queue.
func (j *judge) cutOff(hub admin.Hub) {
	const brokerRestart = 30 * time.Second
	c := admin.Condition{
		Name: "source_busy", Level: admin.Warn, Source: hub.Source,
		Fact:   fmt.Sprintf("Source %s cannot consume its queue.", hub.Source),
		Remedy: "The broker must run, have the queue, and let this weir's key consume. Last error: " + hub.CutOff,
	}
	if j.Now.Sub(hub.CutOffSince) >= brokerRestart {
		c.Name = "source_refusing"
		c.Level = admin.Bad
	}
	j.add(c)
}

func (j *judge) followedFiles() {
	files := j.st.Files()
	if files.DeletedBytes > 0 {
		remedy := "weir holds the files open until it has stored them. Do not stop weir before this warning ends"
		if j.st.Full {
			remedy += ". " + moreSpace
		}
		j.add(admin.Condition{
			Name: "restart_loses_lines", Level: admin.Warn, Remedy: remedy,
			Fact: "A restart would lose " + units.RoundSize(files.DeletedBytes) + " of unread lines in deleted files.",
		})
	}
	if n := j.unacknowledged(tally.Files); n > 0 {
		which := "The log output names them"
		if files.LastLoss != "" {
			which = "The last: " + files.LastLoss
		}
		j.add(admin.Condition{
			Name: "followed_lines_lost", Level: admin.Warn,
			Fact:   units.Count(n, "tailed file") + " may have lost lines.",
			Remedy: which + ". Keep more rotations, rotate by renaming, and keep the disk from filling up",
		})
	}
	fact := "Records are being accepted, but tailed files need attention."
	if slices.ContainsFunc(j.found, Refuses) {
		fact = "Tailed files need attention."
	}
	for _, text := range files.Problems {
		j.add(admin.Condition{
			Name: "followed_path", Level: admin.Warn,
			Fact: fact, Remedy: "source.file: " + text,
		})
	}
}

// unreadLines describes the lines that wait in tailed files, or returns "".
func (j *judge) unreadLines() string {
	if n := j.st.Files().WaitingBytes; n > 0 {
		return units.RoundSize(n) + " of lines are waiting in tailed files"
	}
	return ""
}

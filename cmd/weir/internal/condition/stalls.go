package condition

import (
	"fmt"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/sinks"
)

const (
	diskHung  = "The disk hung"
	checkDisk = "Acked records are safe, and weir continues once the disk answers. Check the device or the mount, " +
		"and the kernel's log"
	restartWeir = "No error, pause or limit explains this. Send weir SIGQUIT, so that it prints its stacks for a bug " +
		"report, and start it again"
)

// stalls reports the stages that stand still.
func (j *judge) stalls() {
	for _, s := range j.Stages.Stalls {
		isSecondOperation := s.Kind == stages.Disk && j.has("disk_hangs")
		if s.Lasts() && !isSecondOperation && !isOperation(s.Kind) {
			j.add(j.describeStall(s))
		}
	}
}

func (j *judge) describeStall(s stages.Stall) admin.Condition {
	c := admin.Condition{Level: admin.Bad, Remedy: restartWeir}
	since := j.since(s.From)
	switch s.Kind {
	case stages.Disk:
		c.Name = "disk_hangs"
		c.Fact = fmt.Sprintf("The disk of %s hangs: no %s has returned %s.", j.st.DataDir, s.Name, since)
		c.Remedy = checkDisk
	case stages.DiskRead: // pushes may still work
		c.Name = "read_failing"
		c.Fact = fmt.Sprintf("The disk of %s hangs: no read has returned %s.", j.st.DataDir, since)
		c.Remedy = checkDisk
	case stages.Commit:
		c.Name = "commit_stalled"
		c.Fact = fmt.Sprintf("The commit of shard %d is stalled: pushes have been waiting %s.", s.Shard, since)
	case stages.Housekeeper:
		c.Name = "housekeeper_stalled"
		c.Fact = fmt.Sprintf("The housekeeper of shard %d is stalled: it has freed no space %s.", s.Shard, since)
	case stages.Listener:
		c.Name = "source_unreachable"
		c.Source = s.Name
		c.Fact = fmt.Sprintf("No sender has been able to connect to source %s %s.", s.Name, since)
		c.Remedy = s.Subject
		if s.Name == "" {
			c.Name = "admin_unreachable"
			c.Fact = fmt.Sprintf("A listener of the admin server has been unreachable %s.", since)
		}
	case stages.Secret:
		c.Name = "source_unreachable"
		c.Source = s.Name
		c.Fact = fmt.Sprintf("Source %s cannot check its senders: a read of %s has not returned %s.", s.Name, s.Subject,
			since)
		c.Remedy = "Check the mount of that file, and its server"
		if s.Name == "" { // a sink may not need the file again, and its delivery is judged by itself
			c.Name = "secret_invalid"
			c.Level = admin.Warn
			c.Fact = fmt.Sprintf("A read of %s has not returned %s.", s.Subject, since)
		}
	case stages.Source:
		c.Name = "source_stalled"
		c.Source = s.Name
		c.Fact = fmt.Sprintf("Source %s is stalled: it has stored nothing %s.", s.Name, since)
		if s.Subject != "" {
			c.Remedy = "A call for " + sinks.CleanReason(s.Subject) + " has not returned, and no file is tailed " +
				"meanwhile. Check that mount and its server"
		}
	case stages.Drain:
		c.Name = "delivery_stalled"
		c.Sink = s.Name
		c.Fact = fmt.Sprintf("The drain of sink %s is stalled: it has sent nothing from shard %d %s.", s.Name, s.Shard,
			since)
	default:
		c.Name = "dead_letters_stalled"
		c.Sink = s.Name
		c.Fact = fmt.Sprintf("The dead-letter queue of sink %s is stalled: it has sent nothing %s.", s.Name, since)
	}
	return c
}

// interruption is a time in which weir could not deliver, whatever the endpoint did.
type interruption struct {
	stages.Period
	cause string
}

// lastInterruption returns the zero value if the sink has had none. One that lasts ends now.
func (s sinkJudge) lastInterruption() interruption {
	last := interruption{s.Stages.Suspended, "weir was suspended"}
	for _, stall := range s.Stages.Stalls {
		next := interruption{stall.Period, diskHung}
		delivers := stall.Kind == stages.Drain || stall.Kind == stages.DLQWorker
		switch {
		case delivers && stall.Name == s.state.Name:
			next.cause = "Delivery was stalled"
		case !stall.Kind.Stops(stages.Drain), isOperation(stall.Kind): // the latter must not hide an outage
			continue
		}
		if stall.Lasts() {
			next.To = s.Now
		}
		endsLater := next.To.After(last.To)
		isLonger := next.To.Equal(last.To) && next.From.Before(last.From)
		if endsLater || isLonger {
			last = next
		}
	}
	return last
}

// interruptedSince returns the part of the time since t for which the endpoint is not to blame.
func (s sinkJudge) interruptedSince(t time.Time) time.Duration {
	last := s.lastInterruption()
	if !last.To.After(t) {
		return 0
	}
	return min(last.To.Sub(t), last.To.Sub(last.From))
}

// failsForTheDisk reports whether the sink has only begun to fail while the disk hung, as a file on that disk does. It
// then gets some time to recover.
func (s sinkJudge) failsForTheDisk() bool {
	last := s.lastInterruption()
	beganMeanwhile := s.FirstFailure.After(last.From) && !s.FirstFailure.After(last.To)
	return last.cause == diskHung && beganMeanwhile && s.Now.Sub(last.To) < lateAfter
}

// interruptionHint explains a delay that is mostly due to an interruption, or returns "".
func (s sinkJudge) interruptionHint() string {
	if s.interruptedSince(s.Now.Add(-s.lag())) < s.lag()/2 {
		return ""
	}
	last := s.lastInterruption()
	return fmt.Sprintf("%s from %s to %s", last.cause, last.From.Format("15:04"), last.To.Format("15:04"))
}

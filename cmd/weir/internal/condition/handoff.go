package condition

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/engine/handoff"
	"github.com/weir-agent/weir/internal/base/units"
)

const (
	// slowUpload is how much longer than two intervals a record may wait for its copy.
	slowUpload = 5 * time.Second
	// unclaimedAfter is longer than a healthy weir needs to list the bucket and adopt a backlog.
	unclaimedAfter = time.Minute
	// expiredLeaseShown is how long an adoption from an expired lease is a condition.
	expiredLeaseShown = 10 * time.Minute
)

func (j *judge) handoff() {
	h := j.st.Handoff
	if h == nil {
		return
	}
	j.copies(h)
	j.unclaimedBacklogs(h)
	j.refusedObjects(h)
	j.expiredLeases(h)
}

// copies finds out whether this weir's own records would outlive its disk.
func (j *judge) copies(h *handoff.Status) {
	uncopied := units.Count(h.UncopiedRecords, "record")
	cause := ""
	if h.Failure != "" {
		cause = lastError(admin.Printable(h.Failure))
	}
	age := seconds(h.UncopiedAgeSeconds)
	isSlow := age > 2*seconds(h.IntervalSeconds)+slowUpload
	switch {
	case h.IncompleteStop:
		j.add(admin.Condition{
			Name: "handoff_failing", Level: admin.Bad,
			Fact:   "weir is stopping, and could not copy " + uncopied + " to the bucket.",
			Remedy: cause + "Keep the data directory, and start weir on it again",
		})
	case j.Stopping && h.Failure != "" && h.UncopiedRecords > 0:
		// weir exits as soon as it gives up, so the operator must be told while it still tries.
		j.add(admin.Condition{
			Name: "handoff_failing", Level: admin.Bad,
			Fact: "weir is stopping, and cannot copy " + uncopied + " to the bucket.",
			Remedy: cause + "weir keeps trying until shutdown_timeout. Unless that succeeds, keep the data directory, " +
				"and start weir on it again",
		})
	case h.Failure != "":
		since := ""
		if h.FailingSince != nil {
			since = " " + j.since(*h.FailingSince)
		}
		atRisk := uncopied
		if h.UncopiedRecords == 0 {
			atRisk = "the backlog of the next outage"
		}
		j.add(admin.Condition{
			Name: "handoff_failing", Level: admin.Warn,
			Fact: "The hand-off has been failing" + since + ".",
			Remedy: cause + "Acks and deliveries continue, but a loss of the disk would lose " + atRisk +
				". Check the bucket, handoff.url and the credentials" + adviceOnDenial(h.Failure),
		})
	case isSlow:
		j.add(admin.Condition{
			Name: "handoff_slow", Level: admin.Warn,
			Fact: fmt.Sprintf("The hand-off is %s behind.", units.RoundTime(age)),
			Remedy: "Acks and deliveries continue, but a loss of the disk would lose " + uncopied +
				". Check the bucket's latency, and the bandwidth to it",
		})
	}
}

// adviceOnDenial names the other causes for which AWS denies a write.
func adviceOnDenial(failure string) string {
	if !strings.Contains(failure, "s3:PutObject") {
		return ""
	}
	return ". If the bucket's policy demands encryption, set handoff.encryption and handoff.kms_key, and allow " +
		"kms:GenerateDataKey and kms:Decrypt"
}

// unclaimedBacklogs reports a backlog for another sink at once, because waiting does not help there. It does the same
// for one that weir has given back, which it soon tries again.
func (j *judge) unclaimedBacklogs(h *handoff.Status) {
	age := seconds(h.UnclaimedAgeSeconds)
	isOld := h.UnclaimedBacklogs > 0 && age >= unclaimedAfter
	isGivenBack := func(b handoff.BacklogStatus) bool { return b.State == handoff.BacklogGivenBack }
	if !isOld && h.BacklogsWithoutSink == 0 && !slices.ContainsFunc(h.Backlogs, isGivenBack) {
		return
	}
	j.add(admin.Condition{
		Name: "handoff_unclaimed", Level: admin.Warn,
		Fact:   "No weir is delivering " + units.Count(h.UnclaimedBacklogs, "backlog") + " in the bucket.",
		Remedy: "The records are safe there. " + adviceOnUnclaimed(h),
	})
}

func adviceOnUnclaimed(h *handoff.Status) string {
	first := func(state string) int {
		return slices.IndexFunc(h.Backlogs, func(b handoff.BacklogStatus) bool { return b.State == state })
	}
	if at := first(handoff.BacklogOtherDestination); at >= 0 {
		b := h.Backlogs[at]
		ofDestination, _, _ := strings.Cut(b.Name, ".")
		return fmt.Sprintf("One is for a sink named %q with another destination. If another environment shares "+
			"handoff.url, give each its own prefix. If the endpoint has moved, send those records to the new one with: "+
			"weir drain adopt %s", b.Sink, ofDestination)
	}
	if at := first(handoff.BacklogNoSink); at >= 0 {
		b := h.Backlogs[at]
		return fmt.Sprintf("One is for a sink named %q of type %q, which this weir lacks. Start a weir with that sink "+
			"and the same handoff.url", b.Sink, b.SinkType)
	}
	switch {
	case h.AdoptionWaits == handoff.AdoptionWaitsForSink:
		return "weir adopts them once its sink delivers again: check the endpoint, and whether delivery is paused"
	case h.AdoptionWaits == handoff.AdoptionWaitsForRoom:
		return "weir adopts them once it has room: requeue or drop dead letters, or give the log more space"
	case first(handoff.BacklogGivenBack) >= 0:
		return "weir has made no progress with one, and tries it again unless another weir does: check the endpoint, " +
			"this weir's credentials for it, and the room in the log and the dead-letter queue"
	case first(handoff.BacklogRefused) >= 0 && h.LastRefusalNeeds == "":
		return "One of their objects is damaged or foreign: move it out of the prefix"
	case first(handoff.BacklogRefused) >= 0:
		return "This weir cannot read one of their objects: start a weir that can"
	}
	return "weir adopts one backlog after another, and weir status --json lists them"
}

func (j *judge) refusedObjects(h *handoff.Status) {
	if h.RefusedObjects == 0 {
		return
	}
	j.add(admin.Condition{
		Name: "handoff_refused", Level: admin.Warn,
		Fact:   "weir cannot use " + units.Count(h.RefusedObjects, "object") + " in the bucket, and deletes no such object.",
		Remedy: "For example, " + admin.Printable(h.LastRefusal) + ". " + adviceOnRefusal(h),
	})
}

func adviceOnRefusal(h *handoff.Status) string {
	switch h.LastRefusalNeeds {
	case handoff.RefusalNeedsKey:
		return "Add that key, then run: weir reload"
	case handoff.RefusalNeedsUpgrade:
		return "Upgrade weir, or let a later release deliver it"
	case handoff.RefusalNeedsRoom:
		return "Raise wab.max_bytes, or let a weir with a larger log deliver it"
	case handoff.RefusalNeedsAccess:
		return "Allow weir to read it: check s3:GetObject, and the object's encryption and storage class"
	}
	return "No weir can deliver it, so move it out of the prefix"
}

func (j *judge) expiredLeases(h *handoff.Status) {
	last := h.LastExpiredAdoption
	if last == nil || j.Now.Sub(*last) >= expiredLeaseShown {
		return
	}
	j.add(admin.Condition{
		Name: "handoff_lease_expired", Level: admin.Warn,
		Fact: fmt.Sprintf("weir adopted a backlog from an expired lease %s ago.", units.RoundTime(j.Now.Sub(*last))),
		Remedy: "Its owner did not stop cleanly, so the records of its last seconds may be lost. Find out whether it " +
			"crashed, or was killed after too short a grace period. This warning ends after ten minutes",
	})
}

// bucketWaits reports whether the bucket has records that this weir delivers, or that no weir does.
func (j *judge) bucketWaits() (isAdopted, isUnclaimed bool) {
	h := j.st.Handoff
	if h == nil {
		return false, false
	}
	return h.AdoptedBacklogs > 0, h.UnclaimedBacklogs > 0
}

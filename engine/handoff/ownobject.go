package handoff

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/internal/storage/tally"
)

// objectState says what a copier knows of one of its objects, and what it has yet to do with it.
type objectState uint8

const (
	encoded objectState = iota // It is only in memory.
	sent                       // A request has begun, and may have taken effect.
	// disowned objects are yet to be stored, and the disk may have lost some of their records. They may then be the only
	// copy, so they are uploaded and never deleted.
	disowned
	stored   // The copier has stored it.
	listed   // A listing has shown it, so its claim is only inferred from its name.
	obsolete // It claims no record, and is yet to be deleted.
	gone     // The copier is about to forget it.
)

type objectEvent uint8

const (
	uploadBegins objectEvent = iota
	uploadSucceeds
	claimEmpties
	diskLosesRecord
	listingLacksIt
	deleteSucceeds
)

// objectTransitions has the next state for each state and event. Any other event changes nothing. Only claimEmpties
// leads to a delete.
var objectTransitions = [gone + 1]map[objectEvent]objectState{
	encoded:  {uploadBegins: sent, claimEmpties: gone, diskLosesRecord: disowned},
	sent:     {uploadSucceeds: stored, claimEmpties: obsolete, diskLosesRecord: disowned},
	disowned: {uploadSucceeds: gone},
	stored:   {claimEmpties: obsolete, diskLosesRecord: gone, listingLacksIt: gone},
	listed:   {claimEmpties: obsolete, diskLosesRecord: gone, listingLacksIt: gone},
	obsolete: {deleteSucceeds: gone},
}

// ownObject is an object of an own backlog.
type ownObject struct {
	backlog *ownBacklog
	name    objectName
	state   objectState
	// claim has the positions of those of its records that are neither finished nor in a later object. It may also have
	// positions of records that the sink does not take.
	claim tally.Ranges
	// reused has the positions at which it has a letter of another data directory, and lacks the log's later record.
	reused tally.Ranges
	keyID  uint32
	// rules is the version of the rules that chose its records, or 0 if it is listed.
	rules uint64

	// These describe it as it was encoded, and are unknown if it is listed: the size of its claim, and the positions
	// that it marks as dead and as parked.
	positions    uint64
	dead, parked tally.Ranges
	createdAt    time.Time

	// upload is nil unless the object needs one.
	upload *upload
	// replaces is the object that this one takes records from. It is nil once this one is stored.
	replaces *ownObject
	// replacedInLook is the number of the last look after which a replacement was begun, or has proved impossible.
	replacedInLook uint64
}

func (o *ownObject) apply(e objectEvent) {
	if next, changes := objectTransitions[o.state][e]; changes {
		o.state = next
	}
	if o.upload != nil && !o.needsUpload() { // The bucket may be down for long, so the memory is freed now.
		o.upload.end()
		o.upload = nil
	}
}

// release takes positions out of the claim. Their records must be finished, or in another object.
func (o *ownObject) release(positions tally.Ranges) {
	o.claim = o.claim.Without(positions)
	if len(o.claim) == 0 {
		o.apply(claimEmpties)
	}
}

func (o *ownObject) needsUpload() bool {
	return o.state == encoded || o.state == sent || o.state == disowned
}

// isCopy reports whether the object is in the bucket, and is still needed there.
func (o *ownObject) isCopy() bool { return o.state == stored || o.state == listed }

// hasFinished reports whether a stored object may have records that its claim lacks.
func (o *ownObject) hasFinished() bool { return o.claim.Count() < o.positions }

// outdatedMarks reports whether a record of a stored object has died or was requeued since it was encoded, and whether
// one has become parked or has ceased to be.
func (o *ownObject) outdatedMarks(v *account.View) (dead, parked bool) {
	differ := func(marked, present tally.Ranges) bool {
		if len(marked) == 0 {
			return slices.ContainsFunc(o.claim, present.Overlaps)
		}
		return !slices.Equal(o.claim.Without(marked), o.claim.Without(present))
	}
	return differ(o.dead, v.Dead), differ(o.parked, v.Parked)
}

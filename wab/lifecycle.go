package wab

// A segment's state has three independent parts. Recovery starts it in any phase but accepting.
//
//	from                   to                             when
//	accepting              closed                         the shard moves to the next segment, or stops
//	closed                 sealed                         it is synced, has its footer and is renamed
//	accepting, closed      retired                        a write or a sync fails
//	accepting, closed      unlinked                       its file was deleted
//	unlinked               retired                        its records are copied to a new file
//	sealed, retired        emptied                        it is confirmed, and the cursor needs its space
//
//	unread                 unreadTooLong                  recovery has failed to read it for ReadTimeout
//	unread, unreadTooLong  readableWhole, readablePartly  recovery has read it
//	readableWhole          readablePartly                 reads have failed for ReadTimeout
//
//	sound                  suspect                        no reader will check it, or quarantine has failed
//	sound                  unusable, untouched            only at recovery

// phase is how far a segment's file has come.
type phase uint8

const (
	accepting phase = iota // it accepts groups
	closed                 // it accepts no more, and awaits its footer
	sealed                 // it has its footer and its final name
	retired                // a write or sync failed, so this run never changes it again
	unlinked               // retired because it was deleted while open, and not yet restored
	emptied                // confirmed, renamed to .spare and perhaps truncated; see freeSpace
)

// reads is whether a segment's file can be read.
type reads uint8

const (
	readableWhole  reads = iota
	unread               // recovery could not read it yet; see retryUnread
	unreadTooLong        // the same for ReadTimeout, so the next attempt skips what it cannot read
	readablePartly       // reads failed for ReadTimeout: it is delivered as far as possible, then quarantined
)

// harm is what is known about damage in a segment. It only rises.
type harm uint8

const (
	sound     harm = iota
	suspect        // it may hold damage that is not yet quarantined, so it is verified before removal
	unusable       // neither the header nor any group verifies
	untouched      // its torn tail could not be quarantined, so this run neither seals nor removes it
)

// fate is what the housekeeper may do with a segment's file.
type fate uint8

const (
	waits     fate = iota // it stays, and so do all later ones
	stays                 // it stays, but later ones may go
	removable             // it may be removed, or moved to quarantine
	reusable              // it may also become a spare
)

func (f *segmentFile) isUnread() bool { return f.reads == unread || f.reads == unreadTooLong }

// isPartial reports whether readers skip what they cannot read.
func (f *segmentFile) isPartial() bool { return f.reads == unreadTooLong || f.reads == readablePartly }

// giveUpReading lets readers skip what they cannot read.
func (f *segmentFile) giveUpReading() {
	if f.isUnread() {
		f.reads = unreadTooLong
	} else {
		f.reads = readablePartly
	}
}

// retire takes f out of use for the rest of this run.
func (f *segmentFile) retire(to phase, cause error) { f.phase, f.failed = to, cause }

// stopWriting makes f accept no more groups.
func (f *segmentFile) stopWriting() { f.phase = max(f.phase, closed) }

// final reports whether off and index will not change any more.
func (f *segmentFile) final() bool { return f.phase != accepting && f.tail == f.off }

// awaitsFooter reports whether f will be sealed once it is synced.
func (f *segmentFile) awaitsFooter() bool {
	return f.phase == closed && f.reads == readableWhole && f.harm < unusable
}

// sealable reports whether f is complete and can get its footer.
func (f *segmentFile) sealable() bool { return f.awaitsFooter() && f.final() && f.off == f.synced }

// lostName reports whether f has records that only its descriptor keeps.
func (f *segmentFile) lostName() bool { return f.phase == unlinked && f.file != nil && f.index > 0 }

// fate says whether f's file may go, given that every record before confirmed is processed.
func (f *segmentFile) fate(confirmed Position) fate {
	switch {
	case f.isUnread() && f.number < confirmed.Segment: // nobody knows what it holds
		return stays
	case f.isUnread(), !f.final(), confirmed.Before(Position{Segment: f.number, Index: f.index + 1}), f.awaitsFooter():
		return waits
	case f.harm == untouched:
		return stays
	case f.phase == sealed && f.reads == readableWhole && f.harm == sound:
		return reusable
	}
	return removable
}

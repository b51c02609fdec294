package weidasink

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
)

const (
	// limitLasts is how long a receiver must have had room for everything before its batches are no longer limited.
	limitLasts = 30 * time.Second

	// firstEstimate is the least that follows an accepted batch, in bytes.
	firstEstimate = 4 << 10
	// growthFactor restores the largest batch in five more round trips.
	growthFactor = 4
	// cautiousConfirms grow the estimate by only a quarter each, after a refusal that does not state the room.
	cautiousConfirms = 16

	// After an offer of less than smallRoom, the next inquiry waits for smallRoomPause. An inquiry for every few
	// records would cost more than the records do.
	smallRoom      = 16 << 10
	smallRoomPause = 200 * time.Millisecond
	// outracedPause is the most that is added to smallRoomPause after other senders have taken the stated room.
	outracedPause = time.Second

	unlimited = math.MaxInt / 2
)

// limit bounds what is sent to one receiver after a refusal, because a receiver refuses a batch only after it has
// crossed the network. There are two bounds:
//
//   - room is what the receiver has stated last, less what has been sent since.
//   - estimate bounds the bytes in flight when the stated room does not explain a refusal: the receiver states none,
//     it is busy or misconfigured, or other senders took the room. As in TCP's slow start, it falls to what was
//     accepted, and grows with each confirm.
//
// A record above either bound is sent only once the receiver has answered an inquiry for its size. The zero value has
// no bounds.
type limit struct {
	isOn     bool
	shortAt  time.Time // when it last refused records, or its room held some back
	room     uplink.Room
	estimate int
	cautious int       // confirms that are left of cautiousConfirms
	askAt    time.Time // the earliest time for the next inquiry
}

// cost returns the room that records take at the receiver.
func (l *limit) cost(records []uplink.Record) (n int) {
	for i := range records {
		n += len(records[i].Payload) + len(records[i].Details) + l.room.PerRecord
	}
	return n
}

// fitting returns how many of the first records may be sent beside the bytes in flight, which may be none.
func (l *limit) fitting(records []uplink.Record, inFlight int) int {
	if !l.isOn {
		return len(records)
	}
	left := min(l.room.Bytes, l.estimate-inFlight)
	for i := range records {
		left -= l.cost(records[i : i+1])
		if left < 0 {
			return i
		}
	}
	return len(records)
}

// hasStatedRoom reports whether batches are limited by a figure from the receiver.
func (l *limit) hasStatedRoom() bool { return l.isOn && l.room.Bytes != unlimited }

// spend notes a batch of that many bytes. isCut says that further records had to wait.
func (l *limit) spend(bytes int, isCut bool, now time.Time) {
	if !l.hasStatedRoom() {
		return
	}
	l.room.Bytes = max(0, l.room.Bytes-bytes)
	if isCut {
		l.shortAt = now
	}
}

// setRoom applies the room of an answer, which is nil if the receiver has stated none.
func (l *limit) setRoom(room *uplink.Room) {
	if room == nil {
		l.room.Bytes = unlimited
		return
	}
	l.room.Bytes = room.Bytes
	if room.PerRecord > 0 { // the refusal of a whole batch does not say
		l.room.PerRecord = room.PerRecord
	}
}

// offered applies a positive answer to an inquiry, and reports whether the room is small.
func (l *limit) offered(room *uplink.Room, now time.Time) (isSmall bool) {
	l.setRoom(room)
	isSmall = l.room.Bytes < smallRoom
	if isSmall {
		l.askAt = now.Add(smallRoomPause)
	}
	return isSmall
}

// outraced notes that other senders have taken the stated room. A receiver offers the same room to all who ask, so
// senders that ask at the same interval would collide each time. A random pause separates them.
func (l *limit) outraced(now time.Time) {
	l.askAt = now.Add(smallRoomPause + rand.N(outracedPause))
}

// accepted applies the confirm of a batch of that many bytes.
func (l *limit) accepted(bytes int, now time.Time) {
	if !l.isOn || now.Sub(l.shortAt) >= limitLasts {
		*l = limit{}
		return
	}
	growth := (growthFactor - 1) * bytes
	if l.cautious > 0 {
		l.cautious--
		growth = bytes / 4
	}
	l.estimate = min(max(l.estimate+growth, firstEstimate), unlimited)
}

// refused applies a refusal. accepted is the bytes of the request that were stored. isExplained says that keeping to
// the stated room would have avoided the refusal.
func (l *limit) refused(accepted int, room *uplink.Room, isExplained bool, now time.Time) {
	if !l.isOn {
		*l = limit{isOn: true, estimate: unlimited}
	}
	l.shortAt = now
	l.setRoom(room)
	if !isExplained {
		l.estimate = accepted
	}
	if room == nil {
		l.cautious = cautiousConfirms
	}
}

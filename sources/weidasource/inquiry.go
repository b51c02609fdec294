package weidasource

import (
	"errors"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab"
)

const (
	// recordOverhead is a little more than the log needs for an ordinary record beside its payload and details.
	recordOverhead = 160
	// leastRoom is the smallest room that is worth stating.
	leastRoom = 4 << 10
)

// fullError is what a peer is told while the log has no space for its records.
type fullError struct{ roomBytes int }

func (fullError) Error() string {
	return "the hub's log is full: it takes more once its sinks have caught up"
}

// room returns the space in the log. Its limit gives an upper bound, but the disk or its segments may allow less.
func (s *Source) room() uplink.Room {
	room := uplink.Room{Bytes: uplink.RoomBytes(s.hub.MaxBytes() - s.hub.UsedBytes()), PerRecord: recordOverhead}
	for run := min(room.Bytes, runBytes); run >= leastRoom; run /= 4 {
		if s.hub.Log.CheckRoom(int64(run)) == nil {
			return room
		}
		room.Bytes = run / 4
	}
	room.Bytes = 0
	return room
}

// answerInquiry is like keep for a payload of the size in the header, but stores nothing.
func (s *Source) answerInquiry(sender string, header uplink.Header) (answer, error) {
	payloadBytes := header.Inquiry
	if payloadBytes > maxPayloadBytes { // the record itself gets the final refusal
		return answer{}, nil
	}
	err := s.hub.Log.CheckRoom(int64(payloadBytes + uplink.MaxEnvelopeBytes))
	switch {
	case err == nil:
		room, fits := s.offers.Make(sender, header, s.room(), time.Now())
		if !fits {
			return answer{}, fullError{room.Bytes}
		}
		return answer{room: &room}, nil
	case errors.Is(err, wab.ErrFull) && int64(payloadBytes) > s.store.largeBytes():
		s.refused.Add(1)
		s.hub.Trouble(doesNotFit(payloadBytes))
		return s.answerWith(uplink.Refusals{{Count: 1, Reason: doesNotFit(payloadBytes)}}), nil
	}
	s.hub.Trouble(err.Error())
	return answer{}, s.forPeer(err)
}

// answer is the content of a confirm.
type answer struct {
	keepsOrder bool // the batch has named an order, and the hub has checked it
	refused    uplink.Refusals
	room       *uplink.Room // nil if it is not stated
	// isDelivered answers a delivery question with yes.
	isDelivered bool
}

// answerWith returns the answer to a batch, which states the room if it refuses records.
func (s *Source) answerWith(refused uplink.Refusals) answer {
	if len(refused) == 0 {
		return answer{}
	}
	return answer{refused: refused, room: new(s.room())}
}

// forPeer returns what a peer is told about an error of the log, which may name files.
func (s *Source) forPeer(err error) error {
	if errors.Is(err, wab.ErrFull) || errors.Is(err, wab.ErrNoSpace) {
		return fullError{s.room().Bytes}
	}
	return errors.New("the hub cannot write its log: see its status")
}

package broker

import (
	"context"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/weida"
)

// boundedStore is a Store that can be full while its queue is within Config.Bytes.
type boundedStore interface {
	// MakeRoom frees the space that a call of Append would, and reports whether a body of that size then fits.
	MakeRoom(bodyBytes int) bool
}

// answerInquiry tells a sender whether a message of that size would be admitted, and how much room there is
// (docs/weida/protocol.md, "Record batches"). It reserves nothing.
func (s *queueServer) answerInquiry(ctx context.Context, in *weida.IncomingRequest, header uplink.Header) {
	var queued int
	s.update(func(q *Queue) {
		queued = q.bytes
		// No message follows a refused inquiry, so nothing else may come to store the settlements that free space.
		q.retrySettlements()
	})
	room, err := s.roomFor(in.Meta(), header.Inquiry)
	// Such a message is refused by itself, so that its sender goes on with others.
	mayNeverFit := err != nil && header.Inquiry > queued/4
	if err == nil {
		var fits bool
		room, fits = s.offers.Make(s.senderOfBatch(in.Body()), header, room, time.Now())
		if fits {
			s.confirmBatch(ctx, in, nil, &room)
			return
		}
		err = ErrFull
	}
	s.countRefusal()
	if mayNeverFit {
		s.confirmBatch(ctx, in, uplink.Refusals{{Count: 1, Reason: err.Error()}}, &room)
		return
	}
	in.Fail(&weida.ReplyError{Code: uplink.CodeLater, Message: err.Error(), Room: weida.Some(uint64(room.Bytes))})
}

// roomFor returns the room for the messages of batches with that header. The error says why a body of that size does
// not fit.
func (s *queueServer) roomFor(meta *weida.IncomingMeta, bodyBytes int) (room uplink.Room, err error) {
	room.PerRecord = (&Message{Topic: meta.Topic.Value, ContentType: meta.ContentType}).charge()
	s.update(func(q *Queue) { room.Bytes = uplink.RoomBytes(q.Free() - s.reading) })
	if bodyBytes+room.PerRecord > room.Bytes {
		return room, ErrFull
	}

	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	s.stages.writes.Begin()
	defer s.stages.writes.End()
	store, bounded := s.store.(boundedStore)
	if !bounded {
		return room, nil
	}
	if !store.MakeRoom(bodyBytes) {
		room.Bytes = 0
		return room, errStore
	}
	least := bodyBytes + room.PerRecord
	for room.Bytes > least && !store.MakeRoom(room.Bytes) {
		room.Bytes = max(least, room.Bytes/4)
	}
	return room, nil
}

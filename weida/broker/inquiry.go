package broker

import (
	"context"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/weida"
)

// boundedStore is a Store that can be full while its queue is within Config.Bytes.
type boundedStore interface {
	// MakeRoom frees the space that a call of Append would, and reports whether a body of that size then fits.
	MakeRoom(bodyBytes int) bool
}

// answerInquiry tells a sender whether a message of that size would be admitted (docs/weida/protocol.md, "Record
// batches"). It reserves nothing.
func (s *queueServer) answerInquiry(ctx context.Context, in *weida.IncomingRequest, bodyBytes int) {
	var room, queued int
	s.update(func(q *Queue) {
		room = q.Room(new(Message))
		queued = q.bytes
		// No message follows a refused inquiry, so nothing else may come to store the settlements that free space.
		q.retrySettlements()
	})
	err := ErrFull
	if bodyBytes <= room {
		err = s.checkStore(bodyBytes)
	}
	if err == nil {
		s.confirmBatch(ctx, in, nil)
		return
	}
	s.countRefusal()
	// Such a message is refused by itself, so that its sender goes on with others.
	if mayNeverFit := bodyBytes > queued/4; mayNeverFit {
		s.confirmBatch(ctx, in, uplink.Refusals{{Count: 1, Reason: err.Error()}})
		return
	}
	_ = in.Refuse(uplink.CodeLater, err.Error()) // see refuse
}

func (s *queueServer) checkStore(bodyBytes int) error {
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	if store, bounded := s.store.(boundedStore); bounded && !store.MakeRoom(bodyBytes) {
		return errStore
	}
	return nil
}

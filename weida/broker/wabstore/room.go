package wabstore

import (
	"cmp"

	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/weida/broker"
)

// The room, in segments, that a change must leave. As the log fills, it first refuses messages, then
// attempts, then settlements. The queue delivers all the same, and the last segment is left to compaction,
// without which a full log could never shrink.
const (
	tightRoom      = 3
	messageRoom    = 2
	attemptRoom    = 1.5
	settlementRoom = 1
)

// room is the space that a log has left, in segments.
type room struct {
	left    float64
	segment float64 // bytes
	refused bool    // the last op
}

// room returns the lesser of what the log's limit and the disk leave. Confirmed segments count as used
// until they are removed, which takes up to a second.
func (s *Store) room() *room {
	checkpoint := s.backlog.CheckpointBytes()
	r := &room{segment: float64(s.segment)}
	// The active segment and the next one count in full, however empty they are.
	r.left = float64(s.log.MaxBytes()-s.log.UsedBytes()-checkpoint)/r.segment - 2
	if free, total, err := s.disk.Space(); err == nil {
		free -= max(0, cmp.Or(s.opts.Log.MinFreeBytes, wab.Defaults().MinFreeBytes)) + checkpoint
		// Free space falls by a segment at a time, so the steps above are a segment apart here, unless the
		// disk is small.
		r.left = min(r.left, float64(free)/float64(2*max(1, min(s.segment, total/32)))+0.5)
	}
	return r
}

// MakeRoom compacts a full log as Append does, and reports whether a message with a body of that size then fits.
func (s *Store) MakeRoom(bodyBytes int) bool {
	if s.loaded && s.room().tight() {
		s.backlog.Compact(true)
	}
	return s.room().after(bodyBytes) >= messageRoom
}

// after returns what a message would leave.
func (r *room) after(bodyBytes int) float64 {
	return r.left - float64(broker.MessageCharge+bodyBytes)/r.segment
}

func (r *room) tight() bool { return r.left < tightRoom }

// spare returns the bytes that can be written without taking compaction's room.
func (r *room) spare() int64 { return int64((r.left - settlementRoom) * r.segment) }

// take accounts for a change, or fails with ErrFull.
func (r *room) take(op broker.Op) error {
	left, need := r.left, float64(settlementRoom)
	switch op.Kind {
	case broker.OpAdmit:
		left, need = r.after(len(op.Message.Body)), messageRoom
	case broker.OpAttempt:
		need = attemptRoom
	}
	r.refused = left < need || op.Chained && r.refused
	if r.refused {
		return ErrFull
	}
	r.left = left
	return nil
}

package wabstore

import (
	"errors"

	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/journal"
)

// compact drops obsolete entries from the front, moves live ones to the end if the log is too long,
// and advances the cursor. The work is proportional to appended, the size in bytes of the last
// append. A failed move is retried after the next append.
func (s *Store) compact(appended int64) {
	s.trim()
	if s.shard.Stats().BacklogBytes > s.compactThreshold() {
		budget := max(moveBytes, 4*appended)
		n := 0
		for n < len(s.order) && budget > 0 {
			budget -= s.order[n].size
			n++
		}
		if s.move(n) == nil {
			s.trim()
		}
	}
	s.confirm()
}

// compactThreshold returns the on-disk size above which the log is compacted. That size includes
// wab's overhead: a lone attempt uses a whole sector.
func (s *Store) compactThreshold() int64 {
	return min(2*s.live+max(s.opts.SlackBytes, 2*s.segment), s.maxLogBytes()-s.segment)
}

// spareSegments is the number of segments that messages may not use. The active segment and the
// next one count in full however empty they are, and attempts and settlements must always fit.
const spareSegments = 3

// maxLogBytes returns the largest log size that still leaves space to copy all live data.
func (s *Store) maxLogBytes() int64 { return s.log.MaxBytes() - s.live - spareSegments*s.segment }

// freeBytes returns how many bytes of messages can be admitted. Confirmed segments count as used
// until they are removed, which takes up to a second.
func (s *Store) freeBytes() int64 { return s.maxLogBytes() - s.log.UsedBytes() }

func (s *Store) trim() {
	n := 0
	for n < len(s.order) && !s.order[n].live() {
		n++
	}
	clear(s.order[:n])
	s.order = s.order[n:]
}

func (s *Store) confirm() {
	pos := s.base
	if len(s.order) > 0 && s.order[0].pos.Before(pos) {
		pos = s.order[0].pos
	}
	s.shard.Confirm(pos, nil)
}

// move writes the next seq and copies of the first n entries to the end of the log and syncs them,
// so that the originals can be dropped.
func (s *Store) move(n int) error {
	payloads := [][]byte{journal.Next(s.next)}
	var ids []journal.KnownID
	moved := make([]*entry, 0, n)
	for _, e := range s.order[:n] {
		switch {
		case e.message != nil:
			payloads = journal.AppendMessage(payloads, e.seq, e.attempts, e.message)
		case e.id != broker.ID{}:
			ids = append(ids, journal.KnownID{Seq: e.seq, ID: e.id})
		default:
			continue
		}
		moved = append(moved, e)
	}
	payloads = journal.AppendIDs(payloads, ids)
	pos := s.shard.Stats().Appended
	if err := errors.Join(s.write(record.Durable, payloads)...); err != nil {
		return err
	}
	s.base = pos
	for _, e := range moved {
		e.pos = pos
	}
	s.order = append(s.order[n:], moved...)
	return nil
}

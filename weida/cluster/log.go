//go:build cluster

package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/cluster/internal/compaction"
	"github.com/weir-agent/weir/weida/cluster/internal/engine"
	"github.com/weir-agent/weir/weida/internal/backlog"
)

// maxFences is how many messages without records findCheckpoint looks past.
const maxFences = 100

// errGap means that a replica lacks a message, and has a later one.
var errGap = errors.New("a message is missing")

// streamLog is a backlog.Log on a store's stream. Each stream message is a sequence of length-prefixed
// records, which share the place {sequence, 0}.
type streamLog struct{ s *store }

var _ backlog.Log = streamLog{}

// index loads the backlog from the stream as it is.
func (s *store) index() error {
	info, err := s.info()
	if err != nil {
		return err
	}
	first := max(info.FirstSeq, 1)
	s.indexed = info.LastSeq
	if s.checkpoint, err = s.findCheckpoint(first); err != nil {
		return err
	}
	err = s.backlog.Load(backlog.Pos{Segment: first}, backlog.Pos{Segment: s.checkpoint})
	if errors.Is(err, backlog.ErrFormat) {
		return fmt.Errorf("%w: %w", errLog, err)
	}
	return err
}

// findCheckpoint returns the sequence that the newest message with records names, or 0.
func (s *store) findCheckpoint(first uint64) (checkpoint uint64, err error) {
	found := false
	for seq := s.indexed; !found && err == nil && seq >= first && s.indexed-seq < maxFences; seq-- {
		err = s.readMessages(seq, seq, func(_ uint64, m *nats.Msg) error {
			checkpoint, _ = strconv.ParseUint(m.Header.Get(checkpointHeader), 10, 64)
			found = len(m.Data) > 0
			return nil
		})
	}
	return checkpoint, err
}

// readMessages calls f for the messages from one sequence to another, both included.
func (s *store) readMessages(next, last uint64, f func(uint64, *nats.Msg) error) error {
	for tries := 1; next <= last; {
		began := next
		var failed error
		err := s.engine.Read(s.stream, s.timeout, map[string]any{
			"seq": next, "batch": min(batchMessages, last-next+1), "max_bytes": batchBytes,
		}, func(m *nats.Msg) (more bool, err error) {
			if seq := engine.Sequence(m); seq != next {
				return false, fmt.Errorf("%w: %w: %d of %s, the next one is %d", errLog, errGap, next, s.stream, seq)
			}
			failed = f(next, m)
			next++
			return next <= last, failed
		})
		if errors.Is(err, errGap) && s.owner {
			// The previous owner may purge after the fence, but only what it had settled or copied before it.
			if info, e := s.info(); e == nil && info.FirstSeq > next {
				next = info.FirstSeq
				continue
			}
		}
		if err == nil && next == began { // this replica does not have it yet
			err = fmt.Errorf("message %d of %s cannot be read", began, s.stream)
		}
		if err == nil {
			continue
		}
		if tries++; failed != nil || tries > loadTries || errors.Is(err, errLog) || s.pause() != nil {
			return err
		}
		s.backOff() // another replica may answer
	}
	return nil
}

func (l streamLog) Scan(from, to backlog.Pos, f func(backlog.Result, []byte) error) error {
	if to == (backlog.Pos{}) {
		to.Segment = l.s.indexed
	}
	return l.s.readMessages(from.Segment, to.Segment, func(seq uint64, m *nats.Msg) error {
		at := backlog.Result{Pos: backlog.Pos{Segment: seq}, Cost: compaction.StepBytes}
		for data := m.Data; len(data) > 0; at.Cost = 0 {
			err := backlog.ErrFormat
			if n, size := binary.Uvarint(data); size > 0 && n > 0 && n <= uint64(len(data)-size) {
				at.Cost += int64(n)
				err, data = f(at, data[size:size+int(n)]), data[size+int(n):]
			}
			if err != nil {
				return fmt.Errorf("message %d of %s: %w", seq, l.s.stream, err)
			}
		}
		return nil
	})
}

// Append writes records in messages of about chunkBytes, until one fails.
func (l streamLog) Append(records [][]byte, _ backlog.Need) []backlog.Result {
	results := make([]backlog.Result, len(records))
	var chunk []byte
	written := 0
	for i, r := range records {
		chunk = append(binary.AppendUvarint(chunk, uint64(len(r))), r...)
		if i+1 < len(records) && len(chunk)+len(records[i+1]) <= chunkBytes {
			continue
		}
		if err := l.s.publish(chunk); err != nil {
			if errors.Is(err, broker.ErrUnknown) {
				written = 0 // a new owner may be delivering, so this one confirms nothing
			}
			for j := written; j < len(records); j++ {
				results[j] = backlog.Result{Err: err}
			}
			break
		}
		for extra := int64(compaction.StepBytes); written <= i; written, extra = written+1, 0 {
			results[written] = backlog.Result{
				Pos: backlog.Pos{Segment: l.s.last}, Cost: int64(len(records[written])) + extra,
			}
		}
		chunk = nil
	}
	return results
}

// write appends records that are not indexed.
func (s *store) write(records [][]byte) error {
	for _, r := range (streamLog{s}).Append(records, backlog.Sync) {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}

func (l streamLog) Mark(checkpoint backlog.Pos) { l.s.checkpoint = checkpoint.Segment }

func (l streamLog) Trim(front backlog.Pos) error {
	ctx, cancel := context.WithTimeout(l.s.ctx, engine.CallTimeout)
	defer cancel()
	stream, err := l.s.js.Stream(ctx, l.s.stream)
	if err != nil {
		return err
	}
	return stream.Purge(ctx, jetstream.WithPurgeSequence(front.Segment))
}

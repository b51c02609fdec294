//go:build cluster

package cluster

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/journal"
	"github.com/weir-agent/weir/weida/cluster/compaction"
	"github.com/weir-agent/weir/weida/cluster/engine"
)

const (
	// chunkBytes limits the size of a stream message, unless a single record is larger.
	chunkBytes = 1 << 20
	// batchMessages and batchBytes limit one batch when reading a log.
	batchMessages = 1000
	batchBytes    = 8 << 20
	// loadTries limits the attempts to read a log that keeps changing, and the failed batch
	// requests within each attempt.
	loadTries = 10
	// retryDelay is the delay before a failed request is retried.
	retryDelay = 50 * time.Millisecond
	// firstTimeout is a new owner's initial request timeout. It is short, because nodes drop
	// requests during a leader change.
	firstTimeout = 100 * time.Millisecond

	// stepHeader identifies the owner and the step that wrote a message.
	stepHeader = "Weida-Step"
)

var (
	errLost = fmt.Errorf("%w: the queue has a new owner or is no longer served", broker.ErrUnknown)
	errFull = errors.New("cluster: the queue's log is full")
	// errLog means that this version cannot read the whole log. The queue is then not served.
	errLog = errors.New("cluster: the queue's log is damaged")
)

// store is a broker.Store on a replicated stream. ctx is canceled when the queue is no longer
// served; the store calls lost to cancel it.
//
// Each stream message is a sequence of length-prefixed journal records.
type store struct {
	ctx    context.Context
	lost   context.CancelFunc
	engine *engine.Engine
	js     jetstream.JetStream
	stream string // stream name and subject
	term   string // identifies this owner
	// timeout is the current request timeout; see backOff.
	timeout time.Duration
	steps   uint64
	last    uint64 // sequence of the newest message of the stream
	fence   uint64
	entries compaction.Log
}

var _ broker.Store = (*store)(nil)

func newStore(ctx context.Context, lost context.CancelFunc, e *engine.Engine, stream string, window int) *store {
	return &store{
		ctx: ctx, lost: lost, engine: e, js: e.JS, stream: stream, term: rand.Text(),
		timeout: firstTimeout, entries: compaction.New(window),
	}
}

// Level returns Replicated: Append succeeds only after a quorum has synced.
func (*store) Level() weida.Level { return weida.LevelReplicated }

// Close does nothing: the stream stays.
func (*store) Close() error { return nil }

// Load appends a fence, after which no earlier owner can store anything, and reads the log up to
// it.
func (s *store) Load() (broker.State, error) {
	for tries := 1; ; tries++ {
		state, err := s.load()
		if err == nil || s.ctx.Err() != nil || errors.Is(err, errLog) && tries >= loadTries {
			s.timeout = engine.CallTimeout
			return state, err
		}
		s.backOff()
		if err := s.pause(); err != nil {
			return state, err
		}
	}
}

func (s *store) load() (broker.State, error) {
	info, err := s.info()
	if err != nil {
		return broker.State{}, err
	}
	s.last = info.LastSeq
	if err := s.publish(nil); err != nil {
		return broker.State{}, err
	}
	s.fence = s.last
	log, err := s.readAll()
	if err != nil {
		return broker.State{}, err
	}
	if log.next != s.last+1 {
		s.lost()
		return broker.State{}, errLost
	}
	return s.entries.Load(log.fold, log.places, log.offset), nil
}

// backOff doubles the request timeout, up to engine.CallTimeout.
func (s *store) backOff() { s.timeout = min(2*s.timeout, engine.CallTimeout) }

func (s *store) info() (*jetstream.StreamState, error) {
	ctx, cancel := context.WithTimeout(s.ctx, s.timeout)
	defer cancel()
	stream, err := s.js.Stream(ctx, s.stream)
	if err != nil {
		return nil, err
	}
	return &stream.CachedInfo().State, nil
}

// readAll reads the log up to its end.
func (s *store) readAll() (*replay, error) {
	info, err := s.info()
	if err != nil {
		return nil, err
	}
	log := &replay{
		fold:   journal.NewFold(),
		places: map[broker.Seq]compaction.Place{},
		next:   max(info.FirstSeq, 1),
		last:   info.LastSeq,
	}
	for tries := 1; log.next <= log.last; {
		err := s.read(log)
		if err == nil {
			continue
		}
		if tries++; tries > loadTries || errors.Is(err, errLog) || s.pause() != nil {
			return nil, err
		}
		s.backOff() // another replica may answer
	}
	return log, nil
}

// replay tracks the progress of reading a log.
type replay struct {
	fold   *journal.Fold
	places map[broker.Seq]compaction.Place
	next   uint64 // sequence of the next message
	last   uint64 // sequence of the last one to read
	offset int    // offset of the next message
}

// read fetches and applies one batch of stream messages.
func (s *store) read(log *replay) error {
	began := log.next
	err := s.engine.Read(s.stream, s.timeout, map[string]any{
		"seq": log.next, "batch": min(batchMessages, log.last-log.next+1), "max_bytes": batchBytes,
	}, func(m *nats.Msg) (more bool, err error) {
		if seq := engine.Sequence(m); seq != log.next {
			return false, fmt.Errorf("%w: message %d of %s is missing, the next one is %d", errLog, log.next, s.stream,
				seq)
		}
		if err := log.apply(m.Data); err != nil {
			return false, fmt.Errorf("%w: message %d of %s: %w", errLog, log.next-1, s.stream, err)
		}
		return log.next <= log.last, nil
	})
	if err == nil && log.next == began { // this replica does not have it yet
		return fmt.Errorf("message %d of %s cannot be read", began, s.stream)
	}
	return err
}

// apply applies the records of the next message.
func (r *replay) apply(data []byte) error {
	here := compaction.Place{At: r.next, Offset: r.offset}
	r.next++
	r.offset += len(data) + compaction.StepBytes
	for len(data) > 0 {
		n, size := binary.Uvarint(data)
		if size <= 0 || n == 0 || n > uint64(len(data)-size) {
			return journal.ErrFormat
		}
		record := data[size : size+int(n)]
		if err := r.fold.Record(record); err != nil {
			return err
		}
		journal.Holds(record, func(seq broker.Seq) {
			// A later copy may be incomplete: its writer died, or the log was full.
			if _, found := r.places[seq]; !found {
				r.places[seq] = here
			}
		})
		data = data[size+int(n):]
	}
	return nil
}

// Append stores a step. If the log is full, the changes before the first one that does not fit are
// stored. Otherwise all of them have one outcome.
func (s *store) Append(ops []broker.Op) []error {
	var records [][]byte
	ends := make([]int, len(ops)) // end of each op in records
	for i, op := range ops {
		records = journal.AppendOp(records, op)
		ends[i] = len(records)
	}
	at := s.end()
	written, err := s.writeCounted(records)
	if errors.Is(err, broker.ErrUnknown) {
		return slices.Repeat([]error{err}, len(ops))
	}
	for i, op := range ops {
		if ends[i] > written {
			return slices.Concat(make([]error, i), slices.Repeat([]error{err}, len(ops)-i))
		}
		s.entries.Apply(op, at)
	}
	s.compact(s.entries.End() - at.Offset)
	return nil
}

// end returns the position of the next message.
func (s *store) end() compaction.Place {
	return compaction.Place{At: s.last + 1, Offset: s.entries.End()}
}

// write appends records.
func (s *store) write(records [][]byte) error {
	_, err := s.writeCounted(records)
	return err
}

// writeCounted appends records in messages of about chunkBytes and returns how many are stored.
func (s *store) writeCounted(records [][]byte) (written int, err error) {
	var chunk []byte
	for i, r := range records {
		chunk = append(binary.AppendUvarint(chunk, uint64(len(r))), r...)
		if i+1 == len(records) || len(chunk)+len(records[i+1]) > chunkBytes {
			if err := s.publish(chunk); err != nil {
				return written, err
			}
			s.entries.Wrote(len(chunk))
			chunk, written = nil, i+1
		}
	}
	return written, nil
}

// publish appends one message. See "Results of an append" in the package comment.
func (s *store) publish(data []byte) error {
	s.steps++
	step := s.term + " " + strconv.FormatUint(s.steps, 10)
	for {
		if s.ctx.Err() != nil {
			return errLost
		}
		m := &nats.Msg{Subject: s.stream, Data: data, Header: nats.Header{stepHeader: []string{step}}}
		ctx, cancel := context.WithTimeout(s.ctx, s.timeout)
		ack, err := s.js.PublishMsg(ctx, m, jetstream.WithExpectLastSequence(s.last), jetstream.WithRetryAttempts(0))
		cancel()
		if err == nil && ack.Sequence != s.last+1 {
			s.lost()
			return fmt.Errorf("%w: stored as %d and not as %d", errLost, ack.Sequence, s.last+1)
		}
		if err == nil {
			s.last++
			return nil
		}
		if api, ok := errors.AsType[*jetstream.APIError](err); ok {
			switch {
			case isWrongLast(api):
				ours, known := s.isOurs(step)
				if known && ours {
					s.last++
					return nil
				}
				if known {
					s.lost()
					return errLost
				}
			case engine.IsFull(api):
				return errFull
			case api.ErrorCode == codeNoStream:
				s.lost()
				return errLost
			}
		}
		s.backOff()
		if err := s.pause(); err != nil {
			return errLost
		}
	}
}

// JetStream error codes.
const (
	codeNoStream          = 10059
	codeWrongLast         = 10071
	codeWrongLastConstant = 10164
)

// isWrongLast reports whether an append failed because the stream's last sequence was not the
// expected one.
func isWrongLast(err *jetstream.APIError) bool {
	return err.ErrorCode == codeWrongLast || err.ErrorCode == codeWrongLastConstant
}

// isOurs reports whether the message after s.last is the given step and is the newest in the
// stream. A newer message means that a new owner is delivering, so this one must not. If there is
// no message after s.last, an append may still be in flight, and known is false.
func (s *store) isOurs(step string) (ours, known bool) {
	ctx, cancel := context.WithTimeout(s.ctx, engine.CallTimeout)
	defer cancel()
	stream, err := s.js.Stream(ctx, s.stream)
	if err != nil {
		return false, false
	}
	m, err := stream.GetMsg(ctx, s.last+1)
	info, e := stream.Info(ctx)
	switch {
	case e != nil:
		return false, false
	case err != nil: // a new owner may have removed it already
		return false, info.State.FirstSeq > s.last+1
	}
	return m.Header.Get(stepHeader) == step && info.State.LastSeq == s.last+1, true
}

func (s *store) pause() error {
	select {
	case <-time.After(retryDelay):
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

// compact copies live data from the front of the log to the end, and purges the front. appended is
// the size of the last step in bytes. After a failure, compaction resumes with the next step.
func (s *store) compact(appended int) {
	if records, old := s.entries.Old(appended); len(old) > 0 {
		to := s.end()
		if s.write(records) != nil {
			return
		}
		s.entries.Moved(old, to)
	}
	first, worth := s.entries.Front(s.end())
	if !worth || s.write([][]byte{journal.Next(s.entries.Next())}) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, engine.CallTimeout)
	defer cancel()
	stream, err := s.js.Stream(ctx, s.stream)
	if err == nil {
		err = stream.Purge(ctx, jetstream.WithPurgeSequence(first.At))
	}
	if err == nil {
		s.entries.Removed(first)
	}
}

//go:build cluster

package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/cluster/internal/compaction"
	"github.com/weir-agent/weir/weida/cluster/internal/engine"
	"github.com/weir-agent/weir/weida/internal/backlog"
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
	// checkpointHeader has the sequence of the newest checkpoint before a message.
	checkpointHeader = "Weida-Checkpoint"
)

var (
	errLost = fmt.Errorf("%w: the queue has a new owner or is no longer served", broker.ErrUnknown)
	errFull = errors.New("cluster: the queue's log is full")
	// errLog means that this version cannot read the whole log. The queue is then not served.
	errLog = errors.New("cluster: the queue's log is damaged")
)

// store is a broker.PagedStore on a replicated stream. ctx is canceled when the queue is no longer
// served; the store calls lost to cancel it.
//
// After Resume, the backlog's lock guards the fields.
type store struct {
	ctx    context.Context
	lost   context.CancelFunc
	engine *engine.Engine
	js     jetstream.JetStream
	stream string // stream name and subject
	term   string // identifies this owner
	// timeout is the current request timeout; see backOff.
	timeout    time.Duration
	steps      uint64
	last       uint64 // sequence of the newest message of the stream
	fence      uint64
	indexed    uint64 // the newest message that index has read
	owner      bool   // the log is fenced and indexed
	checkpoint uint64 // sequence of the newest checkpoint, or 0
	backlog    *backlog.Backlog
}

var _ broker.PagedStore = (*store)(nil)

func newStore(ctx context.Context, lost context.CancelFunc, e *engine.Engine, stream string, window int) *store {
	s := &store{ctx: ctx, lost: lost, engine: e, js: e.JS, stream: stream, term: rand.Text(), timeout: firstTimeout}
	s.backlog = backlog.New(streamLog{s}, backlog.Options{
		Window: max(0, cmp.Or(window, broker.DefaultWindow)), SlackBytes: compaction.SlackBytes,
		AppendBytes: compaction.StepBytes, TrimBytes: compaction.PurgeBytes,
	})
	return s
}

// Level returns Replicated: Append succeeds only after a quorum has synced.
func (*store) Level() weida.Level { return weida.LevelReplicated }

// Close does nothing: the stream stays.
func (*store) Close() error { return nil }

// Resume appends a fence, after which no earlier owner can store anything, and indexes the log up to it.
func (s *store) Resume() (broker.Backlog, error) {
	for tries := 1; ; tries++ {
		err := s.load()
		if err == nil || s.ctx.Err() != nil || errors.Is(err, errLog) && tries >= loadTries {
			s.timeout = engine.CallTimeout
			return s.backlog, err
		}
		s.backOff()
		if err := s.pause(); err != nil {
			return nil, err
		}
	}
}

// Load is like Resume, but reads all messages into memory.
func (s *store) Load() (broker.State, error) {
	if _, err := s.Resume(); err != nil {
		return broker.State{}, err
	}
	return s.backlog.State()
}

func (s *store) load() error {
	info, err := s.info()
	if err != nil {
		return err
	}
	s.last = info.LastSeq
	if err := s.publish(nil); err != nil {
		return err
	}
	s.fence = s.last
	if err := s.index(); err != nil {
		return err
	}
	if s.indexed != s.fence {
		s.lost()
		return errLost
	}
	s.owner = true
	return nil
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

// Append stores a step. If the log is full, the changes before the first one that does not fit are
// stored. Otherwise all of them have one outcome.
func (s *store) Append(ops []broker.Op) []error {
	errs := s.backlog.Append(ops, nil)
	// Only now does the log have every settlement that the index has, so the next owner will not miss
	// what is purged.
	if errs == nil {
		s.backlog.Compact(false)
	}
	return errs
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
		if s.checkpoint != 0 {
			m.Header.Set(checkpointHeader, strconv.FormatUint(s.checkpoint, 10))
		}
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

package shard

import (
	"errors"
	"time"

	"github.com/weir-agent/weir/drain/internal/retry"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/internal/base/beat"
)

// callMover stores the records of a call that is still in flight, and hands the call to the retry queue. A request can
// hang for its whole timeout, and the later records of its keys can only be spilled after its own.
type callMover struct {
	pending  *pending
	writer   *letterWriter
	attempts *attempts
	loop     *send.Loop

	adopted map[*retry.Adopted]bool // the calls whose end the retry queue awaits
	moving  map[*subBatch]func()    // the calls whose letters are being stored, each with the result of retry.Queue.Expect
}

func (m *callMover) move(p *subBatch, now time.Time) {
	endMove := m.pending.retries.Expect()
	if m.loop.StopIsAsked() { // the retry queue may have stopped already
		endMove()
		return
	}
	m.moving[p] = endMove
	var early *send.Result // the result, if it comes before the end of the write
	p.move = &callMove{ended: func(v send.Result) { early = &v }}
	spill := p.toSpill(now)
	m.loop.Background(func() error { return m.writeWhole(spill) }, func(err error) {
		defer endMove()
		delete(m.moving, p)
		if errors.Is(err, errPartlyStored) { // the session ends, and leaves the records in both places, as a crash would
			return
		}
		if err == nil {
			m.handOver(p, spill)
		} else {
			m.writer.noteFailure(err, time.Now())
			p.move = nil
		}
		if early != nil {
			m.attempts.finish(p, *early)
		}
	})
}

// writeWhole repeats a write that has left some letters in the store. If the call's result settled those records in the
// log instead, their letters would be sent again at the next start, after later records of their keys.
func (m *callMover) writeWhole(spill *subBatch) error {
	err := m.writer.write(spill)
	isPartlyStored := errors.Is(err, errPartlyStored)
	for isPartlyStored && err != nil {
		if !beat.Sleep(m.loop.Context(), storeFullRetryDelay) {
			return errPartlyStored
		}
		err = m.writer.write(spill)
	}
	return err
}

func (m *callMover) handOver(p, spill *subBatch) {
	retries := m.pending.retries
	call := retries.Adopt(p.lane.Stream(), spill.letters, p.Keys, time.Now())
	m.adopted[call] = true
	p.move.ended = func(v send.Result) {
		delete(m.adopted, call)
		retries.Ended(call, v.Outcomes)
	}
	m.writer.ackStored(spill)
	m.pending.outbox.replace(p)
}

// close gives up the calls that have outlasted the session.
func (m *callMover) close() {
	for _, endMove := range m.moving {
		endMove()
	}
	for call := range m.adopted {
		m.pending.retries.Ended(call, nil)
	}
}

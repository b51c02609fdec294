package weir

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
)

// Standing is how far a named producer has come.
type Standing = frame.Standing

// askPause is the delay before a question is repeated.
const askPause = 20 * time.Millisecond

// ResumePosition gives the producer a name of 1 to 255 bytes, and returns what the daemon has under
// that name. Call it before the first Send. An application passes its offset or key to SendAt, and
// after its own crash continues behind the Position that this returns.
//
// An earlier producer with this name gets ErrFenced. A named producer ignores ProducerOptions.Resend,
// because a record that it gave up would count as stored. For the same reason, it stops at a refused record,
// unless ProducerOptions.KeepGoing is set. If the daemon lacks names, the error is a
// refusal that matches errors.ErrUnsupported.
func (p *Producer) ResumePosition(ctx context.Context, name string) (Standing, error) {
	return p.resume(ctx, frame.Numbering{Name: name, Claim: true, Positioned: true}, 0)
}

// Resume is like ResumePosition, but returns only the number of the last record that the daemon has
// under that name, or atLeast if that is higher. The next Send gets the following number.
//
// A number says nothing about content: skip that many records only if each run produces the same
// records in the same order.
func (p *Producer) Resume(ctx context.Context, name string, atLeast uint64) (last uint64, err error) {
	at, err := p.resume(ctx, frame.Numbering{Name: name, Claim: true}, atLeast)
	return at.Last, err
}

func (p *Producer) resume(ctx context.Context, q frame.Numbering, atLeast uint64) (Standing, error) {
	if q.Name == "" || len(q.Name) > frame.MaxNameBytes {
		return Standing{}, fmt.Errorf("weir: resume: the name has %d bytes; it must have 1 to %d", len(q.Name),
			frame.MaxNameBytes)
	}
	at, err := p.ask(ctx, q)
	if err != nil {
		return Standing{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last > 0 || p.name != "" {
		return Standing{}, errors.New("weir: resume: the producer is in use; call Resume once, before Send")
	}
	at.Last = max(at.Last, atLeast)
	p.name = q.Name
	p.positioned = q.Positioned
	p.last = at.Last
	return at, nil
}

// SetPosition flushes, and then stores a position without a record. It requires ResumePosition.
func (p *Producer) SetPosition(ctx context.Context, position string) error {
	if err := p.Flush(ctx); err != nil || position == "" {
		return err
	}
	p.mu.Lock()
	name, err := p.name, errors.Join(p.closed, p.checkPositionLocked(position))
	p.mu.Unlock()
	if err != nil {
		return err
	}
	_, err = p.ask(ctx, frame.Numbering{Name: name, Positioned: true, Position: position})
	return err
}

func (p *Producer) checkPositionLocked(position string) error {
	switch {
	case position != "" && !p.positioned:
		return errors.New("weir: a position needs a name: call ResumePosition first")
	case len(position) > frame.MaxPositionBytes:
		return fmt.Errorf("weir: the position has %d bytes; the limit is %d", len(position), frame.MaxPositionBytes)
	}
	return nil
}

// ask repeats a question until the daemon answers or refuses, connecting fails, or the timeout ends.
func (p *Producer) ask(ctx context.Context, q frame.Numbering) (Standing, error) {
	ctx, cancel := context.WithTimeout(ctx, p.opts.Timeout)
	defer cancel()
	q.Token = p.token
	for {
		c := New(Options{Path: p.opts.Path, Timeout: p.opts.Timeout, TLS: p.opts.TLS})
		reply, err := c.call(ctx, frame.PushNumbered, func(out []byte) []byte {
			return frame.AppendPushNumbered(out, Durable, q)
		}, nil)
		c.Close() // always nil
		nack, nacked := errors.AsType[*NackError](err)
		switch {
		case err == nil:
			return parseAnswer(q, reply)
		case nacked && nack.Reason == frame.UnknownMessage:
			return Standing{}, fmt.Errorf("%w: it is too old for named producers (%w)", err, errors.ErrUnsupported)
		case nacked && nack.Reason == frame.ReservedFlagsSet:
			return Standing{}, fmt.Errorf("%w: it is too old for positions (%w)", err, errors.ErrUnsupported)
		case StateOf(err) == Refused, c.connections == 0:
			return Standing{}, err
		}
		if !sleep(ctx, askPause) {
			return Standing{}, err
		}
	}
}

func parseAnswer(q frame.Numbering, reply []byte) (Standing, error) {
	if !q.Positioned {
		_, last, err := readProgress(reply, nil)
		return Standing{Last: last}, err
	}
	status, at, err := frame.ParseStanding(reply)
	switch {
	case err != nil:
		return Standing{}, fmt.Errorf("weir: read the reply: %w", err)
	case status == frame.Fenced:
		return Standing{}, ErrFenced
	}
	return at, nil
}

package ingest

import (
	"encoding/binary"
	"errors"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab/record"
)

// gather parses complete frames from the buffer into runs, until none is left or the window is
// full. The first frame is accepted even if it overflows the window. It reports whether the last
// run is a fatal Nack.
func (c *conn) gather() (closing bool) {
	records, bytes, waited := c.win.waitForSpace()
	if waited {
		c.in.restart()
	}
	c.in.again = false
	for !c.in.skip.on {
		b := c.in.unread()
		if len(b) < frame.HeaderLen {
			return false
		}
		h, err := frame.ParseRequestHeader(b, c.srv.cfg.MaxPayloadBytes)
		if err != nil {
			return c.closeWithNack(err)
		}
		c.in.need = h.FrameLen()
		if len(b) < c.in.need {
			if len(c.runs) > 0 {
				c.in.again = c.in.need > len(c.in.slab.b) // runs alias the buffer: append them before it moves
				return false
			}
			if c.in.compact(); !c.in.grow() {
				c.beginSkip(h)
				break
			}
			return false
		}
		payload, err := frame.ParsePayload(b, h)
		if err != nil {
			return c.closeWithNack(err)
		}
		weight := weightOf(h.Type, payload)
		if len(c.runs) > 0 && (weight > records || len(payload) > bytes) {
			c.in.again = true
			return false
		}
		if err := c.admit(h, payload); err != nil {
			return c.closeWithNack(err)
		}
		records -= weight
		bytes -= len(payload)
		c.in.consume(c.in.need)
	}
	return c.skip()
}

// weightOf returns the number of records that a frame declares, and 1 if it has no batch.
func weightOf(t frame.Type, payload []byte) int {
	if t == frame.PushNumbered {
		_, payload, _ = frame.ParseNumbering(payload) // admit reports any error
	} else if t != frame.PushBatch {
		return 1
	}
	if len(payload) < frame.BatchPrefixBytes {
		return 1
	}
	return min(int(binary.LittleEndian.Uint16(payload[1:])), frame.MaxBatchRecords)
}

// admit adds a frame to the runs.
func (c *conn) admit(h frame.Header, payload []byte) error {
	from := len(c.payloads)
	var numbered *numberedRun
	var err error
	switch h.Type {
	case frame.PushNumbered:
		numbered, err = c.admitNumbered(payload)
	case frame.Push, frame.PushTracked:
		c.payloads = append(c.payloads, payload)
	case frame.PushBatch:
		c.payloads, err = frame.ParseBatch(c.payloads, payload, c.srv.cfg.MaxBatchRecords, c.srv.cfg.MaxPayloadBytes)
	}
	if err != nil {
		return err
	}
	run := c.runOf(h.Type, h.Durability, from)
	run.numbered = numbered
	run.frames++
	run.to = len(c.payloads)
	run.records = run.to - run.from
	run.bytes += len(payload)
	return nil
}

// runOf returns the run that a frame of this type and tier belongs to.
func (c *conn) runOf(t frame.Type, d record.Durability, from int) *frameRun {
	if n := len(c.runs); n > 0 && t != frame.PushBatch && t != frame.PushNumbered {
		if run := &c.runs[n-1]; run.kind == t && run.tier == d && !run.notStored {
			return run
		}
	}
	c.runs = append(c.runs, frameRun{kind: t, tier: d, from: from, to: from})
	return &c.runs[len(c.runs)-1]
}

// closeWithNack queues a fatal Nack with the reason for err.
func (c *conn) closeWithNack(err error) (closing bool) {
	var verdict frame.Verdict
	reason := frame.InternalError
	if errors.As(err, &verdict) {
		if r, ok := verdict.Reason(); ok {
			reason = r
		}
	}
	c.runs = append(c.runs, frameRun{kind: frame.Nack, reason: reason, frames: 1})
	return true
}

// beginSkip starts discarding the current frame. It must be read to the end, because the connection
// stays open after its Nack.
func (c *conn) beginSkip(h frame.Header) {
	c.in.skip = skip{on: true, header: h, left: h.PayloadLen}
	c.in.r += frame.HeaderLen
}

// skip discards the buffered part of a frame that exceeded the memory budget, and queues its Nack
// once the whole frame has been read.
func (c *conn) skip() (closing bool) {
	s := &c.in.skip
	b := c.in.unread()
	n := min(s.left, len(b))
	s.running = frame.UpdateChecksum(s.running, b[:n])
	s.left -= n
	c.in.r += n
	b = b[n:]
	if s.left > 0 || len(b) < frame.TrailerLen {
		return false
	}
	if binary.LittleEndian.Uint32(b) != s.running {
		return c.closeWithNack(frame.ErrPayloadCrcMismatch)
	}
	c.runs = append(c.runs, frameRun{
		kind: s.header.Type, tier: s.header.Durability, notStored: true, frames: 1,
		records: 1,
	})
	*s = skip{}
	c.in.r += frame.TrailerLen
	c.in.need = 0
	c.in.consumed = true
	c.in.again = true // more frames may follow in the buffer
	return false
}

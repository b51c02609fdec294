//go:build faults && linux

package main

import (
	"fmt"
	"io"
	"net"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab/record"
)

// repeater is a producer that numbers its records, and between faults sends the last acked one again. The
// ledger allows that record a second id only if weir has said that it may be there twice.
type repeater struct {
	*rig
	acked uint64 // the number of the last acked record
}

// firstNumber is not 1, because weir cannot tell a resent first record from a new one once it has lost the
// progress.
const firstNumber = 100

func (p *repeater) payload(number uint64) string { return fmt.Sprintf("number %d of %s", number, p.dir) }

// step sends the next record, and reports whether it was acked.
func (p *repeater) step() bool {
	if p.acked > 0 && !p.faulty.Load() {
		if status, err := p.send(p.acked, true); err != nil || status == frame.MaybeTwice {
			p.sent.Send(p.payload(p.acked))
		}
	}
	next := max(p.acked+1, firstNumber)
	p.sent.Send(p.payload(next))
	during := p.faulty.Load()
	if _, err := p.send(next, false); err != nil {
		return false
	}
	p.ack(p.payload(next), during || p.faulty.Load())
	p.acked = next
	return true
}

func (p *repeater) send(number uint64, resent bool) (frame.Status, error) {
	c, err := net.Dial("unix", p.Socket)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(waitTimeout))
	n := frame.Numbering{Token: [16]byte{1}, First: number, Oldest: true, Resent: resent}
	if _, err := c.Write(frame.AppendPushNumbered(nil, record.Durable, n, []byte(p.payload(number)))); err != nil {
		return 0, err
	}
	reply := make([]byte, len(frame.AppendProgress(nil, frame.Stored, 0)))
	if _, err := io.ReadFull(c, reply[:frame.HeaderLen]); err != nil {
		return 0, err
	}
	h, err := frame.ParseReplyHeader(reply, frame.PushNumbered)
	if err != nil || h.Type != frame.Progress {
		return 0, fmt.Errorf("a reply of type %v: %w", h.Type, err)
	}
	if _, err := io.ReadFull(c, reply[frame.HeaderLen:]); err != nil {
		return 0, err
	}
	payload, err := frame.ParsePayload(reply, h)
	if err != nil {
		return 0, err
	}
	status, got, err := frame.ParseProgress(payload)
	if err != nil || got != number || status == frame.Fenced {
		p.t.Errorf("record %d got status %d with number %d: %v", number, status, got, err)
	}
	return status, err
}

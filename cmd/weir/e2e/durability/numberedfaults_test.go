//go:build faults && linux

package durability

import (
	"fmt"
	"io"
	"net"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab/record"
)

// repeater is a producer that numbers its records, and sends the last acked one again before each new one.
// The ledger allows a second id only for an attempt that was not acked.
type repeater struct {
	*rig
	acked uint64 // the number of the last acked record
}

func (p *repeater) payload(number uint64) string {
	return fmt.Sprintf("number %d of %s", number, p.dir)
}

// step sends the next record, and reports whether it was acked.
func (p *repeater) step() bool {
	if p.acked > 0 {
		_ = p.send(p.acked) // whatever the reply, it must not be stored again
	}
	next := p.acked + 1
	p.sent.Send(p.payload(next))
	during := p.faulty.Load()
	if p.send(next) != nil {
		return false
	}
	p.ack(p.payload(next), during || p.faulty.Load())
	p.acked = next
	return true
}

func (p *repeater) send(number uint64) error {
	c, err := net.Dial("unix", p.Socket)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(weirtest.WaitTimeout))
	n := frame.Numbering{Token: [16]byte{1}, First: number, Oldest: true}
	if _, err := c.Write(frame.AppendPushNumbered(nil, record.Durable, n, []byte(p.payload(number)))); err != nil {
		return err
	}
	reply := make([]byte, len(frame.AppendProgress(nil, frame.Stored, 0)))
	if _, err := io.ReadFull(c, reply[:frame.HeaderLen]); err != nil {
		return err
	}
	h, err := frame.ParseReplyHeader(reply, frame.PushNumbered)
	if err != nil || h.Type != frame.Progress {
		return fmt.Errorf("a reply of type %v: %w", h.Type, err)
	}
	if _, err := io.ReadFull(c, reply[frame.HeaderLen:]); err != nil {
		return err
	}
	payload, err := frame.ParsePayload(reply, h)
	if err != nil {
		return err
	}
	status, got, err := frame.ParseProgress(payload)
	if err != nil || got != number || status == frame.Fenced {
		p.t.Errorf("record %d got status %d with number %d: %v", number, status, got, err)
	}
	return err
}

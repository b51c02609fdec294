package quictransport

import (
	"cmp"
	"context"
	"slices"
	"time"

	quic "github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/qlog"
)

// minStalledPackets is how many packets must be unacknowledged before a link counts as stalled.
const minStalledPackets = 3

// stallDetector notices a link whose peer responds, but whose data does not arrive. That happens when the path's MTU
// shrinks: quic-go never lowers its packet size, and keep-alives are small enough to pass.
//
// It follows one STREAM frame at a time, the sample, and takes the next one once the link has made progress:
//
//   - all bytes of the sample are acknowledged, or its stream is reset;
//   - another packet with data, at least as large as the sample's, is acknowledged. On a slow link, a retransmission
//     may wait long for its turn;
//   - more of the packets before the sample are acknowledged, as on a link with a long queue.
//
// Data that flow control holds back is not sent, so backpressure is never a stall.
//
// Only the connection's goroutine calls its methods.
type stallDetector struct {
	idleTimeout time.Duration
	stalled     context.Context // canceled once the link has stalled
	report      context.CancelFunc

	largestAcked qlog.PacketNumber
	sample       sample
	packets      []samplePacket // whose acknowledgement is progress, in order; empty if there is no sample
	waited       time.Duration  // for the sample
	waitedUntil  time.Time
}

type sample struct {
	stream quic.StreamID
	span
	packetBytes int
	progress    tracked // acked starts at the beginning of the span
}

type samplePacket struct {
	number qlog.PacketNumber
	large  bool // at least as large as the sample's first packet
	part   span // of the sample's stream; may be empty
}

func newStallDetector(idleTimeout time.Duration) *stallDetector {
	d := &stallDetector{idleTimeout: idleTimeout}
	d.stalled, d.report = context.WithCancel(context.Background())
	return d
}

// peerIdleTimeout applies the peer's idle timeout, which is 0 if it has none.
func (d *stallDetector) peerIdleTimeout(timeout time.Duration) {
	if timeout > 0 {
		d.idleTimeout = min(d.idleTimeout, timeout)
	}
}

func (d *stallDetector) sent(e *qlog.PacketSent) {
	packet := samplePacket{number: e.Header.PacketNumber}
	for _, frame := range e.Frames {
		switch f := frame.Frame.(type) {
		case *qlog.StreamFrame:
			part := span{f.Offset, f.Offset + f.Length}
			if len(d.packets) == 0 && f.Length > 0 {
				d.follow(f.StreamID, part, e)
				return
			}
			packet.large = e.Raw.Length >= d.sample.packetBytes
			if f.StreamID == d.sample.stream && part.begin < d.sample.end && part.end > d.sample.begin {
				packet.part = part
			}
		case *qlog.ResetStreamFrame:
			d.abandoned(f.StreamID)
		}
	}
	if len(d.packets) > 0 && (packet.large || packet.part != span{}) {
		d.packets = append(d.packets, packet)
	}
}

// follow makes a frame the sample.
func (d *stallDetector) follow(stream quic.StreamID, part span, e *qlog.PacketSent) {
	d.sample = sample{stream: stream, span: part, packetBytes: e.Raw.Length, progress: tracked{acked: part.begin}}
	d.packets = append(d.packets, samplePacket{number: e.Header.PacketNumber, large: true, part: part})
	d.waitedUntil = time.Now()
}

// abandoned drops the sample if it is in a stream that will not be sent again. The time waited carries over to the
// next sample, or a sender that keeps giving up and retrying would never notice a stall.
func (d *stallDetector) abandoned(stream quic.StreamID) {
	if stream == d.sample.stream {
		d.packets = d.packets[:0]
	}
}

func (d *stallDetector) received(frames []qlog.Frame) {
	for _, frame := range frames {
		switch f := frame.Frame.(type) {
		case *qlog.AckFrame:
			d.acknowledged(f.AckRanges)
		case *qlog.StopSendingFrame:
			d.abandoned(f.StreamID)
		}
	}
	if len(d.packets) == 0 {
		return
	}
	// A peer sends keep-alives at least twice per idle timeout. A longer gap was an outage, which the link survives.
	now := time.Now()
	d.waited += min(now.Sub(d.waitedUntil), d.idleTimeout/2)
	d.waitedUntil = now
	if d.waited >= d.idleTimeout*3/4 && len(d.packets) >= minStalledPackets {
		d.report()
	}
}

// acknowledged applies the ranges of an ACK frame, which are in descending order.
func (d *stallDetector) acknowledged(ranges []qlog.AckRange) {
	if len(ranges) == 0 {
		return
	}
	largest := ranges[0].Largest
	advanced := largest > d.largestAcked
	d.largestAcked = max(d.largestAcked, largest)
	switch {
	case len(d.packets) == 0:
	case largest < d.packets[0].number:
		if advanced {
			d.waited = 0
			d.waitedUntil = time.Now()
		}
	case slices.ContainsFunc(ranges, d.endsSample):
		d.packets = d.packets[:0]
		d.waited = 0
	}
}

// endsSample applies one range, and reports whether the link has made progress.
func (d *stallDetector) endsSample(r qlog.AckRange) bool {
	first, _ := slices.BinarySearchFunc(d.packets, r.Smallest, func(p samplePacket, n qlog.PacketNumber) int {
		return cmp.Compare(p.number, n)
	})
	for _, p := range d.packets[first:] {
		if p.number > r.Largest {
			break
		}
		d.sample.progress.add(p.part)
		if p.large || d.sample.progress.acked >= d.sample.end {
			return true
		}
	}
	return false
}

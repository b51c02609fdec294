package broker

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/wire"
)

// ForwardExtension is the extension key that identifies the original producer when a broker
// forwards a message to the queue's owner. The value is one byte (1 for a dead letter, otherwise 0)
// followed by Message.Known. It is ignored unless QueueOptions.Forwarded is set.
const ForwardExtension = 65

// errForwarded means that ForwardExtension is missing or has an unknown format.
var errForwarded = fmt.Errorf(
	"the forwarding mark (extension %d) must be %d bytes long",
	ForwardExtension,
	1+len(ID{}),
)

// Forward returns the header for forwarding a producer's message to the queue's owner. It fails if
// the record id is malformed.
func Forward(meta *weida.IncomingMeta, producer weida.PeerIdentity) (weida.Meta, error) {
	m, err := newMessage(meta, producer)
	if err != nil {
		return weida.Meta{}, err
	}
	h := header(m, false)
	h.ContentLen, h.Report = meta.ContentLen.Value, meta.Report
	if _, promised := meta.Extension(wire.ExactLengthExtension); promised && !isBatch(meta) {
		h.Extensions = append(h.Extensions, weida.Extension{Key: wire.ExactLengthExtension})
	}
	if batch, is := meta.Extension(uplink.BatchExtension); is {
		announced, _ := uplink.ParseHeader(batch) // the owner refuses a header that is invalid
		h.Needs = announced.Needs()
		h.Extensions = append(h.Extensions, weida.Extension{Key: uplink.BatchExtension, Value: batch},
			weida.Extension{Key: uplink.SenderExtension, Value: senderOf(producer)})
	}
	return h, nil
}

// ForwardMessage returns the header for sending a broker's own message to the queue's owner.
func ForwardMessage(m *Message) weida.Meta {
	h := header(m, false)
	h.ContentLen = uint64(len(m.Body))
	return h
}

// ForwardDeadLetter returns the header for forwarding a dead letter.
func ForwardDeadLetter(m *Message) weida.Meta {
	h := header(m, true)
	h.ContentLen = uint64(len(m.Body))
	return h
}

func header(m *Message, dead bool) weida.Meta {
	h := weida.Meta{ContentType: m.ContentType, Topic: m.Topic}
	if trace, err := weida.ParseTraceparent(m.TraceParent); err == nil {
		trace.State = m.TraceState
		h.Trace = trace
	}
	if m.ID != (ID{}) {
		h.Extensions = append(h.Extensions, weida.Extension{Key: RecordIDExtension, Value: string(m.ID[:])})
	}
	mark := make([]byte, 1, 1+len(m.Known))
	if dead {
		mark[0] = 1
	}
	h.Extensions = append(h.Extensions,
		weida.Extension{Key: ForwardExtension, Value: string(append(mark, m.Known[:]...))})
	if m.Origin != "" {
		h.Extensions = append(h.Extensions, weida.Extension{Key: uplink.OriginExtension, Value: m.Origin})
	}
	return h
}

// parseForwarded sets m.Known from ForwardExtension; only the forwarding broker knows the producer.
func parseForwarded(m *Message, meta *weida.IncomingMeta) error {
	mark, _ := meta.Extension(ForwardExtension)
	if len(mark) != 1+len(m.Known) || mark[0] > 1 {
		return errForwarded
	}
	copy(m.Known[:], mark[1:])
	m.Origin, _ = meta.Extension(uplink.OriginExtension)
	return nil
}

// isDeadLetter reports whether a forwarded message is a dead letter.
func isDeadLetter(meta *weida.IncomingMeta) bool {
	mark, _ := meta.Extension(ForwardExtension)
	return mark != "" && mark[0] == 1
}

// senderOf returns an identifier that is stable as long as the peer keeps its key or user.
func senderOf(peer weida.PeerIdentity) string {
	if f, ok := peer.Fingerprint(); ok {
		return string(f[:])
	}
	return peer.String()
}

// newMessage builds a Message, without a body, from the header of a transfer.
func newMessage(meta *weida.IncomingMeta, peer weida.PeerIdentity) (*Message, error) {
	m := &Message{
		Topic: meta.Topic.Value, ContentType: meta.ContentType,
		TraceParent: meta.Trace.Traceparent(), TraceState: meta.Trace.State,
	}
	id, exists := meta.Extension(RecordIDExtension)
	if exists && len(id) != len(m.ID) {
		return nil, errRecordID
	}
	copy(m.ID[:], id)
	if exists {
		m.Known = sha256.Sum256(append([]byte(senderOf(peer)), id...))
	}
	return m, nil
}

// ErrUnknown is wrapped by a store that cannot tell whether a change was stored. The producer then
// gets no reply instead of a refusal.
var ErrUnknown = errors.New("broker: it is unknown whether the change was stored")

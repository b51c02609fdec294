package web

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// maxEventBytes limits the payload of a server-sent event.
const maxEventBytes = 1 << 20

// eventLink stands for a reader of server-sent events among a binding's links, so that it has a send queue
// and counts as a connection. Its peer says HELLO, subscribes and nothing else. What the send queue writes
// comes out as events.
type eventLink struct {
	info    transport.Info
	frames  chan transport.ReceiveStream // all that the peer sends
	applied chan struct{}                // has an element for each filter that is in force
	events  chan []byte
	ctx     context.Context // its cause is the link's error
	cancel  context.CancelCauseFunc
}

// newEventLink returns a link that subscribes to path. It fails for an invalid filter.
func newEventLink(info transport.Info, path string, filters []string) (*eventLink, error) {
	l := &eventLink{
		info: info, frames: make(chan transport.ReceiveStream, 1+len(filters)),
		applied: make(chan struct{}, len(filters)), events: make(chan []byte),
	}
	hello, err := wire.AppendHello(nil,
		&wire.Hello{Versions: []uint64{wire.Version}, MaxHeaderBytes: wire.DefaultMaxHeaderBytes})
	if err != nil {
		return nil, err
	}
	l.frames <- peerFrame{bytes.NewReader(hello), nil}
	for _, filter := range filters {
		frame, err := wire.AppendSubscribe(nil, wire.Subscription{Endpoint: path, Filter: filter},
			wire.DefaultMaxHeaderBytes)
		if err != nil || wire.CheckFilter(filter) != nil {
			return nil, fmt.Errorf("invalid filter %.100q: it has at most %d bytes, * and # are whole segments, "+
				"and # is the last", filter, wire.MaxFilterBytes)
		}
		l.frames <- peerFrame{bytes.NewReader(frame), l.applied}
	}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	return l, nil
}

// subscribed waits until all filters are in force. It fails if the binding closes the link.
func (l *eventLink) subscribed() error {
	for range cap(l.applied) {
		select {
		case <-l.applied:
		case <-l.Done():
		}
	}
	return l.Err()
}

func (l *eventLink) Info() transport.Info  { return l.info }
func (l *eventLink) Done() <-chan struct{} { return l.ctx.Done() }
func (l *eventLink) Err() error            { return context.Cause(l.ctx) }

func (l *eventLink) Close(code uint64, text string) {
	l.cancel(&transport.CloseError{Cause: transport.CauseLocallyClosed, Code: code, Text: text})
}

func (l *eventLink) AcceptUni(ctx context.Context) (transport.ReceiveStream, error) {
	return transport.Next(ctx, l.frames, l.Done(), l.Err)
}

func (l *eventLink) AcceptBi(ctx context.Context) (transport.SendStream, transport.ReceiveStream, error) {
	_, err := transport.Next[struct{}](ctx, nil, l.Done(), l.Err)
	return nil, nil, err
}

func (l *eventLink) OpenBi(context.Context) (transport.SendStream, transport.ReceiveStream, error) {
	return nil, nil, errors.ErrUnsupported
}

func (l *eventLink) OpenUni(context.Context) (transport.SendStream, error) {
	s := &eventStream{events: l.events}
	s.ctx, s.cancel = context.WithCancelCause(l.ctx)
	return s, l.Err()
}

// peerFrame is a stream with one frame. The session stops it once it has applied the frame.
type peerFrame struct {
	*bytes.Reader
	applied chan<- struct{}
}

func (f peerFrame) Stop(uint64) {
	select {
	case f.applied <- struct{}{}:
	default:
	}
}

// eventStream collects one message.
type eventStream struct {
	events  chan<- []byte
	written []byte
	ctx     context.Context
	cancel  context.CancelCauseFunc
}

func (s *eventStream) Write(p []byte) (int, error) {
	const enough = wire.MaxPreambleBytes + wire.DefaultMaxHeaderBytes + maxEventBytes + 1
	s.written = append(s.written, p[:min(len(p), enough-len(s.written))]...)
	return len(p), s.Err()
}

// CloseWrite waits until the response takes the event. Later messages wait in the send queue meanwhile.
func (s *eventStream) CloseWrite() error {
	defer s.cancel(transport.ErrFinished)
	p, n, err := wire.ParsePreamble(s.written, wire.DefaultMaxHeaderBytes)
	if err != nil || p.Kind != wire.KindData || s.Err() != nil { // the listener's HELLO is no event
		return errors.Join(err, s.Err())
	}
	header, err := wire.ParseData(s.written[n : n+p.HeaderBytes])
	if err != nil {
		return err
	}
	select {
	case s.events <- encodeEvent(&header, s.written[n+p.HeaderBytes:]):
		return nil
	case <-s.Done():
		return s.Err()
	}
}

func (s *eventStream) Reset(uint64)                         { s.cancel(transport.ErrAbandoned) }
func (s *eventStream) Done() <-chan struct{}                { return s.ctx.Done() }
func (s *eventStream) Err() error                           { return context.Cause(s.ctx) }
func (s *eventStream) Receipt() (*transport.Receipt, error) { return nil, transport.ErrNoReceipt }

// serverEvent is the data of a server-sent event (docs/weida/protocol.md, "Server-sent events"). It is
// JSON because the bare format cannot carry carriage returns or binary data.
type serverEvent struct {
	Topic       string  `json:"topic"`
	ContentType string  `json:"content_type,omitempty"`
	Text        *string `json:"text,omitempty"`
	Base64      []byte  `json:"base64,omitempty"`
	TooLarge    bool    `json:"too_large,omitempty"`
}

func encodeEvent(header *wire.Data, payload []byte) []byte {
	e := serverEvent{Topic: header.Topic.Value, ContentType: header.ContentType.Value}
	switch {
	case len(payload) > maxEventBytes:
		e.TooLarge = true
	case utf8.Valid(payload):
		e.Text = new(string(payload))
	default:
		e.Base64 = payload
	}
	data, _ := json.Marshal(e) // these types cannot fail
	return fmt.Appendf(nil, "data: %s\n\n", data)
}

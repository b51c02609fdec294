package zmq

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// lastSendTimeout is how long a proxy that is ending tries to pass on a message that it has received.
const lastSendTimeout = time.Second

type sender interface {
	Send(ctx context.Context, frames ...[]byte) error
}

type receiver interface {
	Receive(ctx context.Context) ([][]byte, error)
}

// Proxy passes messages between two sockets, in each direction that their types allow. The usual pairs are ROUTER
// and DEALER, XSUB and XPUB, and PULL and PUSH. A message that a ROUTER cannot route is dropped and logged.
//
// If capture is not nil, it is sent a copy of each message. If control is not nil, the proxy obeys the commands that
// it receives, as zmq_proxy_steerable does:
//
//	PAUSE       stop passing messages on
//	RESUME      continue
//	TERMINATE   return
//	STATISTICS  reply with eight frames, each a uint64 in the machine's byte order: the messages and bytes that the
//	            frontend has received, those that it has sent, and the same for the backend
//
// A REP control socket answers the other commands with an empty frame, once they have taken effect.
//
// Proxy also returns when ctx ends or a socket fails. It closes no socket. If it ends with a message that no peer
// takes within a second, it returns an error for that message, also after TERMINATE.
func Proxy(ctx context.Context, frontend, backend, capture, control Socket) error {
	p, err := newProxy(frontend, backend, capture)
	if err != nil {
		return err
	}
	commands, canSteer := control.(receiver)
	if control != nil && !canSteer {
		return fmt.Errorf("start a proxy: the control socket, a %T, cannot receive", control)
	}

	ctx, p.fail = context.WithCancelCause(ctx)
	defer p.fail(nil)
	p.resume(ctx)
	if canSteer {
		err = p.steer(ctx, commands)
	} else {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	p.pause()
	if unsent := p.finish(ctx); unsent != nil {
		return errors.Join(err, unsent)
	}
	return err
}

type proxy struct {
	inward, outward flow // from the frontend, and from the backend
	fail            context.CancelCauseFunc
	stop            context.CancelFunc // nil while paused
	running         sync.WaitGroup
}

func newProxy(frontend, backend, capture Socket) (*proxy, error) {
	for _, s := range []Socket{frontend, backend, capture} {
		switch s.(type) {
		case *Req, *Rep:
			return nil, errors.New("start a proxy: REQ and REP work in lockstep; use DEALER and ROUTER instead")
		}
	}
	copies, canCapture := capture.(sender)
	if capture != nil && !canCapture {
		return nil, fmt.Errorf("start a proxy: the capture socket, a %T, cannot send", capture)
	}
	p := new(proxy)
	p.inward.join(frontend, backend, copies)
	p.outward.join(backend, frontend, copies)
	if !p.inward.exists() && !p.outward.exists() {
		return nil, fmt.Errorf("start a proxy: no message can pass between a %T and a %T", frontend, backend)
	}
	return p, nil
}

func (p *proxy) resume(ctx context.Context) {
	if p.stop != nil {
		return
	}
	ctx, p.stop = context.WithCancel(ctx)
	for _, f := range []*flow{&p.inward, &p.outward} {
		if !f.exists() {
			continue
		}
		p.running.Go(func() {
			err := f.run(ctx)
			if ctx.Err() == nil {
				p.fail(err)
			}
		})
	}
}

func (p *proxy) pause() {
	if p.stop != nil {
		p.stop()
		p.running.Wait()
		p.stop = nil
	}
}

// finish passes on the messages that the flows had received when they were stopped.
func (p *proxy) finish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastSendTimeout)
	defer cancel()
	if err := errors.Join(p.inward.send(ctx), p.outward.send(ctx)); err != nil {
		return fmt.Errorf("end a proxy: a message that it had received is lost: %v", err)
	}
	return nil
}

// steer obeys commands until TERMINATE.
func (p *proxy) steer(ctx context.Context, control receiver) error {
	replies, canReply := control.(sender)
	_, mustReply := control.(*Rep)
	for {
		frames, err := control.Receive(ctx)
		if err != nil {
			return err
		}
		command := string(frames[0])
		reply := [][]byte{nil}
		switch command {
		case "PAUSE", "TERMINATE":
			p.pause()
		case "RESUME":
			p.resume(ctx)
		case "STATISTICS":
			reply = p.statistics()
		}
		if mustReply || canReply && command == "STATISTICS" {
			if err := replies.Send(ctx, reply...); err != nil {
				return err
			}
		}
		if command == "TERMINATE" {
			return nil
		}
	}
}

func (p *proxy) statistics() [][]byte {
	var frames [][]byte
	for _, t := range []*traffic{&p.inward.received, &p.outward.sent, &p.outward.received, &p.inward.sent} {
		frames = append(frames, binary.NativeEndian.AppendUint64(nil, t.messages.Load()))
		frames = append(frames, binary.NativeEndian.AppendUint64(nil, t.bytes.Load()))
	}
	return frames
}

type traffic struct {
	messages, bytes atomic.Uint64
}

func (t *traffic) count(frames [][]byte) {
	for _, frame := range frames {
		t.bytes.Add(uint64(len(frame)))
	}
	t.messages.Add(1)
}

// flow is one direction of a proxy.
type flow struct {
	from        receiver
	to, capture sender

	// A message waits in these between its receipt and each send, so that a pause neither loses nor repeats it.
	uncaptured, unsent [][]byte

	received, sent traffic
}

func (f *flow) join(from, to Socket, capture sender) {
	f.from, _ = from.(receiver)
	f.to, _ = to.(sender)
	f.capture = capture
}

func (f *flow) exists() bool {
	return f.from != nil && f.to != nil
}

func (f *flow) run(ctx context.Context) error {
	for {
		if err := f.send(ctx); err != nil {
			return err
		}
		frames, err := f.from.Receive(ctx)
		if err != nil {
			return err
		}
		f.received.count(frames)
		f.unsent = frames
		if f.capture != nil {
			f.uncaptured = frames
		}
	}
}

func (f *flow) send(ctx context.Context) error {
	if f.uncaptured != nil {
		if err := f.capture.Send(ctx, f.uncaptured...); err != nil {
			return err
		}
		f.uncaptured = nil
	}
	if f.unsent == nil {
		return nil
	}
	err := f.to.Send(ctx, f.unsent...)
	router, isRouter := f.to.(*Router)
	switch {
	case err == nil:
		f.sent.count(f.unsent)
	case isRouter && errors.Is(err, ErrUnroutable):
		router.options.Logger.Warn("zmq: a proxy has dropped a message", "error", err)
	default:
		return err
	}
	f.unsent = nil
	return nil
}

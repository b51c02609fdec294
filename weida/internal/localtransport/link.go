package localtransport

import (
	"context"
	"sync"

	"github.com/weir-agent/weir/weida/transport"
)

// link is one end of an in-process link.
type link struct {
	linkBase[*pipe] // tracks the pipes this side writes, whichever side opened them
	window          int
	peer            *link
	shared          *shared
	uni             chan *pipe // opened by the peer
	bi              chan exchange
}

var (
	_ transport.Link      = (*link)(nil)
	_ transport.Lingering = (*link)(nil)
)

// shared is the state shared by both ends of a link.
type shared struct {
	once    sync.Once
	onClose func() // called once, when the link closes
}

// exchange is the accepting side's view of a bidirectional stream.
type exchange struct{ reply, request *pipe }

// slot counts a stream against its opener's stream limit until all its halves are closed.
type slot struct {
	mu    sync.Mutex
	refs  int
	slots chan struct{}
	done  chan struct{} // closed when refs reaches 0; created lazily
}

// retired returns a channel that is closed when all halves are closed.
func (s *slot) retired() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done == nil {
		s.done = make(chan struct{})
		if s.refs == 0 {
			close(s.done)
		}
	}
	return s.done
}

func (s *slot) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refs--; s.refs > 0 {
		return
	}
	<-s.slots
	if s.done != nil {
		close(s.done)
	}
}

// newLinks returns both ends of a new link. onClose is called once, when the link closes.
func newLinks(window, streams int, onClose func()) (dialled, accepted *link) {
	sh := &shared{onClose: onClose}
	end := func(dialled bool) *link {
		return &link{
			linkBase: newLinkBase[*pipe](transport.Info{Dialled: dialled}, streams), window: window, shared: sh,
			uni: make(chan *pipe, streams), bi: make(chan exchange, streams),
		}
	}
	dialled, accepted = end(true), end(false)
	dialled.peer, accepted.peer = accepted, dialled
	return dialled, accepted
}

func (l *link) Close(code uint64, text string) {
	l.shared.once.Do(func() {
		text = transport.CloseText(text)
		localErr := &transport.CloseError{Cause: transport.CauseLocallyClosed, Code: code, Text: text}
		peerErr := &transport.CloseError{Cause: transport.CausePeerClosed, Code: code, Text: text, Remote: true}
		localPipes, peerPipes := l.markClosed(localErr), l.peer.markClosed(peerErr)
		for p := range localPipes {
			p.abort(localErr, peerErr)
		}
		for p := range peerPipes {
			p.abort(peerErr, localErr)
		}
		close(l.done)
		close(l.peer.done)
		l.shared.onClose()
	})
	<-l.done
}

// markClosed records the close error and returns the pipes that this side writes.
func (l *link) markClosed(cause *transport.CloseError) map[*pipe]struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = cause
	pipes := l.live
	l.live = nil
	return pipes
}

// pipe creates a stream half that this side writes.
func (l *link) pipe(s *slot, announce func(*pipe)) (*pipe, error) {
	p := newPipe(l, s)
	if announce != nil {
		p.announce = func() { announce(p) }
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return nil, l.err
	}
	l.live[p] = struct{}{}
	return p, nil
}

// enqueue adds a stream to the peer's accept queue, unless the link closes first. The queue has
// capacity for every slot, so it fills only with streams that were reset before being accepted.
func enqueue[T any](queue chan<- T, stream T, closed <-chan struct{}) {
	select {
	case queue <- stream:
	case <-closed:
	}
}

func (l *link) OpenUni(ctx context.Context) (transport.SendStream, error) {
	if err := l.acquireSlot(ctx); err != nil {
		return nil, err
	}
	p, err := l.pipe(&slot{refs: 1, slots: l.slots}, func(p *pipe) { enqueue(l.peer.uni, p, l.done) })
	if err != nil {
		<-l.slots
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.oneWay = true
	return sendStream{p}, nil
}

func (l *link) OpenBi(ctx context.Context) (transport.SendStream, transport.ReceiveStream, error) {
	if err := l.acquireSlot(ctx); err != nil {
		return nil, nil, err
	}
	s := &slot{refs: 2, slots: l.slots}
	reply, err := l.peer.pipe(s, nil)
	if err == nil {
		var request *pipe
		announce := func(p *pipe) { enqueue(l.peer.bi, exchange{reply, p}, l.done) }
		if request, err = l.pipe(s, announce); err == nil {
			return sendStream{request}, receiveStream{reply}, nil
		}
	}
	<-l.slots
	<-l.done // err may be the peer's view of the close
	return nil, nil, l.Err()
}

func (l *link) AcceptUni(ctx context.Context) (transport.ReceiveStream, error) {
	p, err := transport.Next(ctx, l.uni, l.done, l.Err)
	if err != nil {
		return nil, err
	}
	return receiveStream{p}, nil
}

func (l *link) AcceptBi(ctx context.Context) (transport.SendStream, transport.ReceiveStream, error) {
	e, err := transport.Next(ctx, l.bi, l.done, l.Err)
	if err != nil {
		return nil, nil, err
	}
	return sendStream{e.reply}, receiveStream{e.request}, nil
}

// Package session is a part of package weida, which programs use instead.
//
// It implements the protocol on one connection: the HELLO exchange, routing streams to endpoints,
// transfers, requests and subscriptions (docs/weida/protocol.md). Dialling and the messaging
// patterns live in higher layers. Package weida re-exports the names that applications need.
package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/event"
	"github.com/weir-agent/weir/internal/stall"
	"github.com/weir-agent/weir/weida/message"
	"github.com/weir-agent/weir/weida/order"
	"github.com/weir-agent/weir/weida/report"
	"github.com/weir-agent/weir/weida/sendqueue"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// Conn is a link and its protocol state. Both peers run the same code. Payload does not pass
// through it: transfers read and write their streams directly.
type Conn struct {
	Host  *Host
	Link  transport.Link
	since time.Time
	// account is the link's part of Options.LinkMemory, or nil.
	account *account
	// ns routes streams opened by the peer.
	ns *Namespace
	// Parking holds discarded receipts until they complete or a drain collects them.
	Parking *transport.Parking
	// inProgress counts unanswered requests and accepted but unread transfers.
	inProgress event.Pending
	// sent counts the outgoing one-way messages, and arrived the incoming streams that a drain waits for.
	sent    sentLog
	arrived atomic.Uint64
	// receiveUntil is the Unix time in nanoseconds up to which a draining link takes one-way messages.
	receiveUntil atomic.Int64
	// Consumes is set once this side has granted credit to a queue.
	Consumes atomic.Bool
	taken    atomic.Uint64 // deliveries that the application has received
	leftIdle atomic.Bool   // it has ended all of those, and is about to close the link
	// pendingReplies counts outgoing requests whose replies have not been read.
	pendingReplies event.Pending
	// orders tracks reports requested locally; reports writes those requested by the peer.
	orders    report.Orders
	reports   *report.Link
	leaveOnce sync.Once
	Leaving   chan struct{} // closed when the peer announces its shutdown
	hello     *time.Timer   // closes the link if the peer's HELLO times out
	helloSent chan struct{} // closed when sendHello returns

	// ready is closed once the local HELLO is sent and Agreed is set. Agreed is immutable afterwards.
	ready  chan struct{}
	Agreed wire.Agreed
	// peerCapabilities is set together with Agreed.
	peerCapabilities []uint64

	// handlers are the goroutines that serve one-way streams.
	handlers sync.WaitGroup
	// identifying counts the accepted one-way streams for which identify has not returned.
	identifying sync.WaitGroup
	// control is a semaphore that serializes SUBSCRIBE, UNSUBSCRIBE and CREDIT handling, so that
	// acceptors receive events in order.
	control chan struct{}
	changes recentChanges // guarded by control
	// members holds the peer's subscriptions by path, and filters is their total filter count. Both
	// are guarded by ns.subs.mu.
	members map[string]*Member
	filters int
	// earlyCredit holds the grants for paths that have no queue yet, oldest first. It is guarded by ns.subs.mu.
	earlyCredit []wire.Credit
	// Queue sends complete messages on behalf of dialling endpoints.
	Queue *sendqueue.Queue
	// arrivals keeps incoming transfers in stream order.
	arrivals order.Arrivals
	// numbers assigns outgoing sequence numbers; order checks incoming ones.
	numbers numbering
	order   order.Sequencer

	mu sync.Mutex
	// gotHello is set by the peer's first HELLO.
	gotHello bool
	// fault is the peer error, if any, that made this side close the link.
	fault error
}

// helloRTTs is the minimum time for the peer's HELLO, in round trips.
const helloRTTs = 10

// StartConn takes ownership of link and starts serving it, or closes it if the runtime is closed.
// If onClose is not nil, it is called when the link closes.
func (h *Host) StartConn(link transport.Link, ns *Namespace, onClose func()) (*Conn, error) {
	c := &Conn{
		Host: h, Link: link, since: time.Now(), ns: ns, ready: make(chan struct{}), helloSent: make(chan struct{}),
		control: make(chan struct{}, 1), Leaving: make(chan struct{}),
	}
	c.Queue = c.NewSendQueue()
	c.Parking = transport.NewParking(max(0, h.Options.Limits.MaxConcurrentUniStreams) +
		max(0, h.Options.Limits.MaxConcurrentBidiStreams))
	c.reports = report.NewLink(report.Options{
		Link: link, Parking: c.Parking, Spawn: h.Spawn, MaxActive: max(1, h.Options.Limits.MaxConcurrentUniStreams),
		Bytes: uint64(h.Options.ReportBytes), Interval: h.Options.ReportInterval,
	})
	if err := h.addConn(c); err != nil {
		link.Close(transport.CodeShutdown, "shutting down")
		return nil, err
	}
	defer h.Tasks.Done() // balances addConn, which keeps shutdown waiting until the tasks below start
	c.openAccount()
	c.hello = time.AfterFunc(max(h.Options.Limits.HelloTimeout, helloRTTs*c.RTT()), func() {
		c.fail(transport.CodeNegotiationFailed, &message.ConnectionLostError{
			Cause: transport.CauseIdleTimeout, Err: errors.New("timed out waiting for the peer's HELLO"),
		})
	})
	var control io.WriteCloser
	if l, ok := link.(transport.Controlled); ok {
		var r io.ReadCloser
		control, r = l.Control()
		h.Tasks.Go(func() { c.handleError(c.readHello(r)) })
	}
	h.Tasks.Go(func() {
		c.sendHello(control)
		close(c.helloSent)
	})
	h.Tasks.Go(c.acceptBi)
	h.Tasks.Go(func() {
		c.acceptUni()
		c.account.Close()
		c.hello.Stop()
		if c.stalled() {
			c.log().Warn(stall.Message, "reason", stall.Reason)
		}
		c.log().Info("weida connection ended", "cause", link.Err())
		c.identifying.Wait()
		c.orders.End()
		h.removeConn(c)
		if onClose != nil {
			onClose()
		}
		c.handlers.Wait()
		c.unsubscribeAll()
		if l, ok := link.(transport.Busy); ok {
			l.WaitTasks()
		}
	})
	return c, nil
}

// Refusal returns an ErrRejected if the peer closed the link with REJECTED, and otherwise nil.
func (c *Conn) Refusal() error {
	e, ok := errors.AsType[*transport.CloseError](c.Link.Err())
	if !ok || e.Cause != transport.CausePeerClosed || e.Code != transport.CodeRejected {
		return nil
	}
	return fmt.Errorf("%w: %s", message.ErrRejected,
		cmp.Or(e.Text, "there is no such queue, or its consume setting does not allow this user"))
}

// stalled reports whether either side has closed the link because it carried no data.
func (c *Conn) stalled() bool {
	e, ok := errors.AsType[*transport.CloseError](c.Link.Err())
	return ok && e.Text == stall.Reason
}

// fail closes the link because of an error by the peer.
func (c *Conn) fail(code uint64, err error) {
	c.mu.Lock()
	if c.fault == nil {
		c.fault = err
	}
	c.mu.Unlock()
	c.log().Warn("weida connection closed because of a peer error", "error", err)
	c.Link.Close(code, err.Error())
}

// violation closes the link because the peer broke the protocol (docs/weida/protocol.md,
// "Violations").
func (c *Conn) violation(err error) error {
	err = fmt.Errorf("%w: %w", message.ErrProtocol, err)
	c.fail(transport.CodeProtocolViolation, err)
	return err
}

// Negotiated waits until negotiation completes, the link closes or ctx is done.
func (c *Conn) Negotiated(ctx context.Context) error {
	select {
	case <-c.ready:
		return nil
	case <-c.Link.Done():
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fault != nil {
		return c.fault
	}
	return message.Outcome(c.Link.Err())
}

// peerSupports reports whether the peer has advertised an extension, under its code or as an
// earlier release does. It is false until negotiation completes.
func (c *Conn) peerSupports(code uint64) bool {
	select {
	case <-c.ready:
		return slices.Contains(c.peerCapabilities, code) || slices.Contains(c.peerCapabilities, wire.CapabilityBatch)
	default:
		return false
	}
}

// overSocket reports whether the link uses a separate socket for each stream.
func (c *Conn) overSocket() bool {
	_, ok := c.Link.(transport.Controlled)
	return ok
}

// ourHello returns the local HELLO. Sockets do not preserve the order in which streams were opened,
// so on those links it offers sequence numbers.
func (c *Conn) ourHello() wire.Hello {
	h := c.Host.Options.hello()
	if group := c.ns.Group.Load(); group != 0 && len(h.Capabilities) < wire.MaxListItems {
		h.Capabilities = append(h.Capabilities, group)
	}
	if c.overSocket() && !c.Host.Options.Unordered && h.Offered.Ordering == wire.OrderNone {
		h.Offered.Ordering = wire.OrderReassemble
	}
	return h
}

// sendHello sends the local HELLO on control, or on a new stream if control is nil.
func (c *Conn) sendHello(control io.WriteCloser) {
	hello := c.ourHello()
	frame, err := wire.AppendHello(nil, &hello)
	switch {
	case err != nil:
	case control == nil:
		err = c.sendFrame(context.Background(), frame)
	default:
		if _, err = control.Write(frame); err == nil {
			err = control.Close()
		}
	}
	// The peer may stop the stream once it has read the HELLO. Any other error makes the link
	// unusable. Close is a no-op if the link is already closed.
	if _, stopped := errors.AsType[*transport.StopError](err); err != nil && !stopped {
		c.Link.Close(transport.CodeInternal, "cannot send HELLO")
	}
}

// readHello reads the peer's HELLO from the control stream, which may carry no other frame.
func (c *Conn) readHello(control io.ReadCloser) error {
	defer control.Close()
	p, err := c.readPreamble(control, wire.Uni)
	if err != nil {
		return err
	}
	if p.Kind != wire.KindHello {
		return fmt.Errorf("expected HELLO, got %v", p.Kind)
	}
	header, err := readHeader(control, p)
	if err != nil {
		return err
	}
	return c.handleHello(header)
}

// sendFrame sends frame on its own one-way stream.
func (c *Conn) sendFrame(ctx context.Context, frame []byte) error {
	s, err := c.Link.OpenUni(ctx)
	if err != nil {
		return err
	}
	if _, err := s.Write(frame); err != nil {
		return err
	}
	return s.CloseWrite()
}

// FrameReceipt signals that the peer has received a frame. It uses the transport's receipt or, on
// local links, where receipts complete immediately, the end of the stream. The zero value is
// already settled.
type FrameReceipt struct {
	receipt *transport.Receipt
	retired <-chan struct{}
}

// Wait waits until the peer has received or refused the frame, the link closes or ctx is done.
func (h FrameReceipt) Wait(ctx context.Context) error {
	switch {
	case h.retired != nil:
		select {
		case <-h.retired:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	case h.receipt != nil:
		if err := h.receipt.Wait(ctx); ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// Settled reports whether Wait would return immediately.
func (h FrameReceipt) Settled() bool {
	switch {
	case h.retired != nil:
		select {
		case <-h.retired:
			return true
		default:
			return false
		}
	case h.receipt != nil:
		settled, _ := h.receipt.Settled()
		return settled
	}
	return true
}

// SendControl sends frame on its own one-way stream and returns its receipt. A stop from the peer
// is not an error: the peer has read all it needs.
func (c *Conn) SendControl(ctx context.Context, frame []byte) (FrameReceipt, error) {
	s, err := c.Link.OpenUni(ctx)
	if err != nil {
		return FrameReceipt{}, err
	}
	var h FrameReceipt
	if local, ok := s.(transport.Retiring); ok {
		h.retired = local.Retired()
	} else if receipt, err := s.Receipt(); err == nil {
		h.receipt = receipt
	}
	if _, err = s.Write(frame); err == nil {
		err = s.CloseWrite()
	}
	if _, stopped := errors.AsType[*transport.StopError](err); stopped {
		err = nil
	}
	return h, err
}

// handleHello parses the peer's HELLO and negotiates.
func (c *Conn) handleHello(header []byte) error {
	theirs, err := wire.ParseHello(header)
	if err != nil {
		return err
	}
	c.mu.Lock()
	again := c.gotHello
	c.gotHello = true
	c.mu.Unlock()
	if again {
		return errors.New("duplicate HELLO")
	}
	ours := c.ourHello()
	agreed, err := wire.Negotiate(&ours, &theirs)
	if err != nil {
		c.fail(transport.CodeNegotiationFailed, fmt.Errorf("%w: %w", message.ErrNegotiation, err))
		return nil
	}
	// The peer reads no transfer until it has our HELLO. Transfers that went first could use up its
	// streams or its window, and block the HELLO forever.
	<-c.helloSent
	// If the timer has already fired, the link is closed and marking it ready is harmless.
	c.hello.Stop()
	c.Agreed, c.peerCapabilities = agreed, theirs.Capabilities
	c.reports.SetMaxHeaderBytes(agreed.SendMaxHeaderBytes)
	c.beginSequencing()
	c.log().Info("weida connection up")
	close(c.ready)
	return nil
}

// uniStream is a one-way stream and its position in c.arrivals.
type uniStream struct {
	stream transport.ReceiveStream
	at     uint64
}

// acceptUni accepts one-way streams until the link closes. It uses one goroutine per stream,
// bounded by the peer's stream limit, plus a few idle ones.
func (c *Conn) acceptUni() {
	in, slots := newIntake(), 0
	s := streamServer[uniStream]{
		accept: func() (uniStream, error) {
			c.awaitRoom(in)
			s, err := c.Link.AcceptUni(context.Background())
			if err != nil {
				return uniStream{}, err
			}
			if c.account != nil { // one unfinished header keeps the slots of all later streams
				n := c.arrivals.Waiting()
				c.account.Charge((n - slots) * slotCost)
				slots = n
			}
			c.identifying.Add(1)
			return uniStream{c.meter(s, in), c.arrivals.Reserve()}, nil
		},
		serve: func(a uniStream) {
			c.handleError(c.handleUni(a.stream, a.at))
			c.resolveSlot(a.at, nil)
		},
		spawn: c.handlers.Go, crowded: &c.Host.crowded,
	}
	s.run()
}

// exchange is a bidirectional stream.
type exchange struct {
	w transport.SendStream
	r transport.ReceiveStream
	// at is the position in c.arrivals, if hasSlot is set. Streams on parked sockets get a slot to
	// keep published messages in order.
	at      uint64
	hasSlot bool
}

// acceptBi accepts exchanges until the link closes.
func (c *Conn) acceptBi() {
	in := newIntake()
	s := streamServer[exchange]{
		accept: func() (exchange, error) {
			c.awaitRoom(in)
			w, r, err := c.Link.AcceptBi(context.Background())
			if err != nil {
				return exchange{}, err
			}
			x := exchange{w: w, r: c.meter(r, in)}
			if c.overSocket() && c.Link.Info().Dialled && !c.Host.Options.Unordered {
				x.at, x.hasSlot = c.arrivals.Reserve(), true
			}
			return x, nil
		},
		serve: func(x exchange) {
			if k, ok := x.w.(transport.Kindless); ok {
				c.handleError(c.handleKindless(k, x))
			} else {
				c.handleError(c.handleBi(x.w, x.r))
			}
		},
		spawn: c.Host.Tasks.Go, crowded: &c.Host.crowded,
	}
	s.run()
}

// handleError treats a stream handler's error as a protocol violation, unless the stream was reset
// or abandoned or the link closed.
func (c *Conn) handleError(err error) {
	if err == nil {
		return
	}
	r, reset := errors.AsType[*transport.ResetError](err)
	if reset && r.Code == transport.CodeShutdown {
		c.handleLeaving()
	}
	_, closed := errors.AsType[*transport.CloseError](err)
	if !reset && !closed && !errors.Is(err, transport.ErrAbandoned) {
		_ = c.violation(err) // closing the link is all that is needed
	}
}

// handleUni serves a one-way stream until it is queued, refused or consumed. It returns framing
// errors.
func (c *Conn) handleUni(s transport.ReceiveStream, at uint64) error {
	f, ok, err := c.identify(s)
	if !ok {
		return err
	}
	if f.readReport != nil {
		c.resolveSlot(at, nil)
		return f.readReport()
	}
	if f.preamble.Kind != wire.KindData {
		c.resolveSlot(at, nil)
		return c.dispatchUni(s, f.preamble, nil, f.header, at)
	}
	d, err := parseInitiating(f.header)
	if err != nil {
		return err
	}
	a := c.newArrival(s, &d, f.batch)
	if c.Host.Options.Unordered {
		c.arrive(a)
	} else {
		c.resolveSlot(at, &a)
	}
	return nil
}

// uniFrame is the start of a one-way stream.
type uniFrame struct {
	preamble      wire.Preamble
	batch, header []byte
	readReport    func() error // nil unless the stream is a report
}

// identify reads the start of a one-way stream. ok is false after an error, or if the link has ended.
//
// A report that returns a delivery ends with its header, so the peer may close the link as soon as that is read.
// The link's reports therefore end only when no stream is being identified.
func (c *Conn) identify(s transport.ReceiveStream) (f uniFrame, ok bool, err error) {
	defer c.identifying.Done()
	p, err := c.readPreamble(s, wire.Uni)
	if err != nil {
		return f, false, err
	}
	if p.Kind != wire.KindHello && c.Negotiated(context.Background()) != nil {
		return f, false, nil
	}
	f.batch, f.header, f.preamble, err = c.readFrame(s, p)
	if err != nil {
		return f, false, err
	}
	if f.preamble.Kind == wire.KindCursor {
		f.readReport = c.orders.Arrive(s, f.header)
	}
	return f, true, nil
}

// dispatchUni dispatches a one-way stream by frame kind.
func (c *Conn) dispatchUni(s transport.ReceiveStream, p wire.Preamble, batch, header []byte, at uint64) (err error) {
	switch p.Kind {
	case wire.KindHello:
		if err := c.handleHello(header); err != nil {
			return err
		}
		if n, _ := s.Read(make([]byte, 1)); n == 0 { // the stream or the link has ended
			return nil
		}
	case wire.KindData:
		d, err := parseInitiating(header)
		if err == nil {
			c.arrive(c.newArrival(s, &d, batch))
		}
		return err
	case wire.KindCursor:
		return c.orders.Read(s, header)
	case wire.KindSubscribe, wire.KindUnsubscribe, wire.KindCredit:
		err = c.handleControl(p.Kind, header, at)
	}
	s.Stop(transport.CodeNoError) // ignore any trailing bytes
	return err
}

// deliver passes a one-way transfer to its endpoint.
func (c *Conn) deliver(a order.Arrival) {
	e, verdict := c.route(a.Data, wire.Uni, a.Awaited)
	if verdict.accept && e.Admit != nil && !e.Admit(c) {
		verdict = decision{stop: transport.CodeLimitExceeded}
	}
	if !verdict.accept {
		a.Stream.Stop(verdict.stop)
		c.Host.dropArrived(a.Awaited, 1)
		return
	}
	in := newIncoming(context.Background(), c, a.Stream, a.Data)
	in.meta.Gap, in.dedupKey = a.Gap, a.DedupKey
	in.awaited = a.Awaited
	if e.OneWay != nil {
		e.callOneWay(in)
		return
	}
	e.put(Incoming{Transfer: in}, c.Link.Done())
}

// handleBi serves one exchange, until it is queued or refused.
func (c *Conn) handleBi(w transport.SendStream, r transport.ReceiveStream) (err error) {
	defer func() {
		// The stream counts against the peer's limit until both halves have ended.
		if _, canceled := errors.AsType[*transport.ResetError](err); canceled {
			w.Reset(transport.CodeCanceled)
		}
	}()
	p, err := c.readPreamble(r, wire.Initiating)
	if err != nil {
		return err
	}
	if c.Negotiated(context.Background()) != nil {
		return nil
	}
	header, err := readHeader(r, p)
	if err != nil {
		return err
	}
	return c.dispatchExchange(w, r, header)
}

// handleKindless serves a stream on a transport that does not distinguish one-way streams from
// exchanges (docs/weida/protocol.md, "Local connections"). It infers the kind from the frame and
// the endpoint. If the endpoint accepts both kinds, a sequence number marks a one-way transfer. An
// unnumbered one-way transfer is treated as an exchange, and its reply is discarded.
func (c *Conn) handleKindless(k transport.Kindless, x exchange) error {
	batch, header, p, err := c.readKindless(x.r)
	oneWay := err != nil || header == nil || p.Kind != wire.KindData
	var published *order.Arrival
	if !oneWay {
		d, derr := parseInitiating(header)
		if err = derr; err == nil {
			e := c.ns.Find(d.Endpoint.Value)
			oneWay = len(batch) > 0 || e != nil && (e.Kind == RoutePuller && !c.numbersTransfersTo(e) ||
				(e.Kind == RoutePuller || e.Kind == RouteAcceptor) && d.Sequence.Set)
			if x.hasSlot && c.published(&d) {
				published = new(c.newArrival(x.r, &d, batch))
				k.OneWay()
			}
		}
	}
	if x.hasSlot {
		c.resolveSlot(x.at, published)
	}
	switch {
	case published != nil:
		return nil
	case err != nil:
		k.OneWay()
		x.r.Stop(transport.CodeCanceled)
		return err
	case header == nil: // the link has ended
		return nil
	case oneWay:
		k.OneWay()
		return c.dispatchUni(x.r, p, batch, header, unplaced)
	}
	return c.dispatchExchange(x.w, x.r, header)
}

// numbersTransfersTo reports whether every one-way transfer to e has a sequence number, so that a stream
// without one is an exchange. Only this library is known to number them all.
func (c *Conn) numbersTransfersTo(e *Endpoint) bool {
	return !e.Topics && c.Agreed.Guarantees.Ordering != wire.OrderNone && c.peerSupports(wire.CapabilityBatchFrames)
}

// readKindless reads the preamble and header of a kindless stream. A nil header with a nil error
// means the link has closed.
func (c *Conn) readKindless(r transport.ReceiveStream) (batch, header []byte, p wire.Preamble, err error) {
	p, err = c.readPreamble(r, wire.Uni)
	if err != nil || c.Negotiated(context.Background()) != nil {
		return nil, nil, p, err
	}
	return c.readFrame(r, p)
}

// dispatchExchange queues an exchange at its endpoint or refuses it.
func (c *Conn) dispatchExchange(w transport.SendStream, r transport.ReceiveStream, header []byte) error {
	d, err := parseInitiating(header)
	if err != nil {
		return err
	}
	e, verdict := c.route(&d, wire.Initiating, false)
	if verdict.accept {
		e.put(Incoming{Request: newRequest(c, w, newIncoming(context.Background(), c, r, &d))}, c.Link.Done())
		return nil
	}
	r.Stop(verdict.stop)
	if verdict.answer == 0 {
		w.Reset(verdict.stop)
	} else {
		c.sendError(w, message.ReplyError{Code: verdict.answer})
	}
	return nil
}

// sendError writes an ERROR frame to a reply stream and closes the stream. Failures are not
// reported, since the peer has stopped reading or the link is gone.
func (c *Conn) sendError(w transport.SendStream, refusal message.ReplyError) {
	e := wire.Error{Code: refusal.Code, Message: message.NonZero(refusal.Message), Reason: refusal.Reason}
	frame, err := wire.AppendError(nil, e, c.Agreed.SendMaxHeaderBytes)
	if err == nil {
		if _, err = w.Write(frame); err == nil {
			err = w.CloseWrite()
		}
	}
	if err != nil {
		w.Reset(transport.CodeInternal)
	}
}

// route finds a stream's endpoint and decides whether to accept the stream.
func (c *Conn) route(d *wire.Data, half wire.Half, awaited bool) (*Endpoint, decision) {
	e := c.ns.Find(d.Endpoint.Value)
	kind := routeNone
	if e != nil {
		kind = e.Kind
	}
	return e, dispatch(kind, half, c.Host.Draining.Load() && !awaited)
}

// parseInitiating parses the header of a transfer or request, which must name an endpoint.
func parseInitiating(header []byte) (wire.Data, error) {
	d, err := wire.ParseData(header)
	if err == nil && !d.Endpoint.Set {
		err = wire.ErrMissingKey
	}
	return d, err
}

// readPreamble reads a preamble without consuming any further bytes.
func (c *Conn) readPreamble(s io.Reader, half wire.Half) (wire.Preamble, error) {
	var buf [wire.MaxPreambleBytes]byte
	n := 0
	for {
		p, _, err := wire.ParsePreamble(buf[:n], c.Host.Options.Limits.MaxHeaderBytes)
		switch {
		case err == nil && !p.Kind.Allowed(half):
			return p, fmt.Errorf("unexpected %v frame", p.Kind)
		case err == nil:
			return p, nil
		case !errors.Is(err, wire.ErrIncomplete):
			return p, err
		}
		want := wire.PreambleBytes(buf[:n])
		m, err := s.Read(buf[n:want])
		if n += m; m == 0 && err != nil {
			return p, endOfFrame(err)
		}
	}
}

// readHeader reads the header that follows p. Its length has already been checked against the local
// limit.
func readHeader(s io.Reader, p wire.Preamble) ([]byte, error) {
	if m, ok := s.(*metered); ok {
		m.charge(p.HeaderBytes)
	}
	header := make([]byte, p.HeaderBytes)
	if _, err := io.ReadFull(s, header); err != nil {
		return nil, endOfFrame(err)
	}
	return header, nil
}

// endOfFrame converts an EOF inside a frame to wire.ErrIncomplete.
func endOfFrame(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return wire.ErrIncomplete
	}
	return err
}

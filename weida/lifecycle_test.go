package weida

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/weida/transport"
)

// pair is a client with a requester and a pusher, connected to a server.
type pair struct {
	rep  *Replier
	pull *Puller
	req  *Requester
	push *Pusher
	s    *server
	c    *Runtime
	net  *simnet.Network
}

func newPair(t testing.TB, o Options) *pair {
	return newPairOn(t, newRig(t), o)
}

func newPairOn(t testing.TB, rig *rig, o Options) *pair {
	s := rig.server(o)
	c := rig.runtime(o)
	p := &pair{
		rep: must1(s.Replier("/r"))(t), pull: must1(s.Puller("/p"))(t),
		req: c.Requester(ClientTLS{}), push: c.Pusher(ClientTLS{}), s: s, c: c, net: rig.net,
	}
	connect(t, p.req, s.url("/r"))
	connect(t, p.push, s.url("/p"))
	return p
}

// A closed or leaked request is answered with NO_REPLY.
func TestNoReply(t *testing.T) {
	drop := map[string]func(r *IncomingRequest){
		"closed": func(r *IncomingRequest) { check(t, r.Close()); check(t, r.Close()) },
		"leaked": func(*IncomingRequest) {},
	}
	for name, drop := range drop {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, Options{})
			failed := make(chan error, 1)
			go func() {
				_, err := p.req.Request(context.Background(), Meta{}, nil)
				failed <- err
			}()
			drop(must1(p.rep.Accept(t.Context()))(t))
			for {
				select {
				case err := <-failed:
					wantErr(t, err, ErrNoReply)
					if IsDefinite(err) {
						t.Error("NO_REPLY must not be definite")
					}
					return
				default:
					runtime.GC() // finalizes the leaked request
				}
			}
		})
	}
}

// The garbage collector runs outside a synctest bubble, so it must leave the bubble's requests alone.
func TestLeakedRequestInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, Options{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go func() {
			_, _ = p.rep.Accept(ctx)
			for range 20 {
				runtime.GC()
			}
		}()
		_, err := p.req.Request(ctx, Meta{}, nil)
		wantErr(t, err, context.DeadlineExceeded)
	})
}

// An interrupted transfer never ends in io.EOF, whichever side interrupts it.
func TestInterruptedReads(t *testing.T) {
	tests := []struct {
		name string
		do   func(p *pair, out *OutgoingTransfer, cancel context.CancelFunc)
		want error
	}{
		{"canceled", func(_ *pair, out *OutgoingTransfer, _ context.CancelFunc) { out.Cancel() }, ErrCanceled},
		{
			"the sender's context ends", func(_ *pair, _ *OutgoingTransfer, cancel context.CancelFunc) { cancel() },
			ErrCanceled,
		},
		{
			"the sender closes", func(p *pair, _ *OutgoingTransfer, _ context.CancelFunc) { _ = p.push.Close() },
			ErrConnectionLost,
		},
		{
			"the sender shuts down", func(p *pair, _ *OutgoingTransfer, _ context.CancelFunc) { _ = p.c.Shutdown() },
			ErrConnectionLost,
		},
		{"the receiver closes the binding", func(p *pair, _ *OutgoingTransfer,
			_ context.CancelFunc,
		) {
			_ = p.s.binding.Close()
		}, ErrConnectionLost},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			p := newPair(t, Options{})
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			out := must1(p.push.Open(ctx, Meta{}))(t)
			defer out.Cancel()
			must1(io.WriteString(out, "part"))(t)
			in := must1(p.pull.Recv(t.Context()))(t)
			must1(io.ReadFull(in, make([]byte, 4)))(t)
			tt.do(p, out, cancel)
			_, err := io.ReadAll(in)
			wantErr(t, err, tt.want)
			check(t, in.Close())
		})
	}
}

func TestSenderContextCancelsTransfer(t *testing.T) {
	p := newPair(t, Options{})
	ctx, cancel := context.WithCancelCause(context.Background())
	out := must1(p.push.Open(ctx, Meta{}))(t)
	why := errors.New("enough")
	cancel(why)
	var err error
	for err == nil {
		_, err = out.Write(make([]byte, 1000))
	}
	wantErr(t, err, why)
	_, err = out.Finish()
	wantErr(t, err, why)
	_, err = out.Finish()
	wantErr(t, err, ErrClosed)
	// Canceling the context after Finish has no effect.
	ctx, cancel = context.WithCancelCause(context.Background())
	in := make(chan string)
	go func() {
		for {
			got, err := must1(p.pull.Recv(context.Background()))(t).Collect(100)
			if err == nil {
				in <- string(got)
				return
			}
		}
	}()
	out = must1(p.push.Open(ctx, Meta{}))(t)
	must1(io.WriteString(out, "whole"))(t)
	d := must1(out.Finish())(t)
	cancel(why)
	check(t, d.Wait(deadline(t)))
	if got := <-in; got != "whole" {
		t.Errorf("got %q", got)
	}
}

func TestRequesterContextCancelsRequest(t *testing.T) {
	p := newPair(t, Options{})
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	go func() {
		_, err := p.req.Request(ctx, Meta{}, nil)
		failed <- err
	}()
	in := must1(p.rep.Accept(t.Context()))(t)
	select {
	case <-in.Canceled():
		t.Error("canceled too early")
	default:
	}
	cancel()
	wantErr(t, <-failed, context.Canceled)
	<-in.Canceled()
	var err error
	out, err := in.Reply(t.Context(), Meta{})
	for err == nil {
		_, err = out.Write(make([]byte, 1000))
	}
	wantErr(t, err, ErrCanceled)
	if out != nil {
		out.Cancel()
	}
}

// A request's context also applies to reading its reply.
func TestRequesterContextCancelsReply(t *testing.T) {
	p := newPair(t, Options{})
	ctx, cancel := context.WithCancel(t.Context())
	got := make(chan *IncomingTransfer, 1)
	go func() {
		in, err := p.req.Request(ctx, Meta{}, []byte("question"))
		if err != nil {
			t.Error(err)
		}
		got <- in
	}()
	out := must1(must1(p.rep.Accept(t.Context()))(t).Reply(t.Context(), Meta{}))(t)
	defer out.Cancel()
	must1(io.WriteString(out, "part"))(t)
	in := <-got
	must1(io.ReadFull(in, make([]byte, 4)))(t)
	cancel()
	_, err := in.Read(make([]byte, 1))
	wantErr(t, err, context.Canceled)
}

// Canceling the context as the reply arrives cancels the reply, however the race turns out.
func TestCancelRacesWithReply(t *testing.T) {
	p := newPair(t, Options{})
	for range 100 {
		ctx, cancel := context.WithCancel(t.Context())
		request, reply, err := p.req.Open(ctx, Meta{})
		check(t, err)
		must1(request.Finish())(t)
		in := must1(p.rep.Accept(t.Context()))(t)
		out := must1(in.Reply(t.Context(), Meta{}))(t)
		go cancel()
		got, err := reply.Recv()
		if err == nil {
			_, err = got.Read(make([]byte, 1))
		}
		wantErr(t, err, context.Canceled)
		out.Cancel()
	}
}

// An early reply refuses the unread part of the request and is still delivered.
func TestReplyRefusesTheRestOfTheRequest(t *testing.T) {
	for _, size := range []int{10, 60 << 10, 4 << 20} {
		p := newPair(t, Options{})
		go func() {
			in, err := p.rep.Accept(context.Background())
			if err != nil {
				t.Error(err)
				return
			}
			if err := in.Respond(context.Background(), Meta{}, []byte("enough")); err != nil {
				t.Error(err)
			}
		}()
		in := must1(p.req.Request(t.Context(), Meta{}, make([]byte, size)))(t)
		if got := collect(t, in); got != "enough" {
			t.Errorf("%d bytes: got %q", size, got)
		}
	}
}

// The writer sees the refusal of a transfer that is larger than the receive window.
func TestClosedTransferStopsItsWriter(t *testing.T) {
	p := newPair(t, Options{})
	failed := make(chan error, 1)
	go func() { failed <- p.push.Send(context.Background(), Meta{}, make([]byte, 4<<20)) }()
	in := must1(p.pull.Recv(t.Context()))(t)
	must1(io.ReadFull(in, make([]byte, 1000)))(t)
	check(t, in.Close())
	wantErr(t, <-failed, ErrRejected)
	_, err := in.Read(make([]byte, 1))
	wantErr(t, err, ErrClosed)
}

func TestDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, Options{})
		for range 10 {
			check(t, p.push.Send(t.Context(), Meta{}, []byte("message")))
		}
		for range 10 {
			collect(t, must1(p.pull.Recv(t.Context()))(t))
		}
		unfinished := must1(p.push.Open(t.Context(), Meta{}))(t)
		defer unfinished.Cancel()
		got := must1(p.c.Drain(time.Minute))(t)
		if got != (Drained{Delivered: 10}) {
			t.Errorf("got %+v, want 10 delivered", got)
		}
		wantErr(t, p.push.Send(t.Context(), Meta{}, nil), ErrClosed)
		_, err := p.req.Request(t.Context(), Meta{}, nil)
		wantErr(t, err, ErrClosed)
		_, err = unfinished.Write([]byte("x"))
		wantErr(t, err, ErrConnectionLost)
		wantErr(t, p.req.Connect(t.Context(), p.s.url("/r")), ErrClosed)
	})
}

// A drain returns at its deadline and counts the outstanding transfers.
func TestDrainExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, Options{})
		p.net.Set(simnet.Conditions{Cut: true})
		for range 3 {
			check(t, p.push.Send(t.Context(), Meta{}, []byte("message")))
		}
		begin := time.Now()
		got := must1(p.c.Drain(time.Second / 2))(t)
		if got != (Drained{Outstanding: 3}) {
			t.Errorf("got %+v, want 3 outstanding", got)
		}
		if took := time.Since(begin); took < time.Second/2 || took > 2*time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// A draining server refuses new links immediately.
func TestDrainRefusesLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, Options{})
		never := transport.NewReceipt(nil)
		p.s.rt.host.Snapshot()[0].Parking.Park(never)
		drained := make(chan Drained)
		go func() {
			d, err := p.s.rt.Drain(time.Hour)
			if err != nil {
				t.Error(err)
			}
			drained <- d
		}()
		synctest.Wait()
		begin := time.Now()
		err := p.c.Peer(ClientTLS{}).Connect(t.Context(), p.s.url("/p"))
		e, ok := errors.AsType[*transport.CloseError](err)
		if !ok || e.Code != transport.CodeShutdown || time.Since(begin) > time.Second {
			t.Errorf("got %v after %v, want an immediate close with SHUTDOWN", err, time.Since(begin))
		}
		never.Settle(nil)
		if d := <-drained; d.Delivered != 1 {
			t.Errorf("got %+v", d)
		}
	})
}

// A draining client opens no new streams.
func TestDrainRefusesOpens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, Options{})
		never := transport.NewReceipt(nil)
		p.c.host.Snapshot()[0].Parking.Park(never)
		drained := make(chan Drained)
		go func() {
			d, err := p.c.Drain(time.Hour)
			if err != nil {
				t.Error(err)
			}
			drained <- d
		}()
		synctest.Wait()
		wantErr(t, p.push.Send(t.Context(), Meta{}, nil), ErrClosed)
		_, err := p.req.Request(t.Context(), Meta{}, nil)
		wantErr(t, err, ErrClosed)
		never.Settle(nil)
		<-drained
	})
}

// Closing a request refuses its body, and canceling a transfer releases its report.
func TestClosedRequestStopsItsWriter(t *testing.T) {
	p := newPair(t, Options{})
	out, reply, err := p.req.Open(t.Context(), Meta{Report: ReportOrder{Levels: []Level{LevelAccepted}}})
	check(t, err)
	check(t, must1(p.rep.Accept(t.Context()))(t).Close())
	_, err = reply.Recv()
	wantErr(t, err, ErrNoReply)
	for err = nil; err == nil; {
		_, err = out.Write(make([]byte, 1000))
	}
	wantErr(t, err, ErrRejected)
	out.Cancel()
	if n := p.c.host.Snapshot()[0].Usage().Awaited; n != 0 {
		t.Errorf("%d reports are still awaited", n)
	}
}

// A reply may be just a confirm: an achieved level with no payload.
func TestConfirm(t *testing.T) {
	p := newPair(t, Options{})
	go func() {
		in, err := p.rep.Accept(context.Background())
		if err != nil {
			t.Error(err)
			return
		}
		if _, err := in.Body().Collect(100); err != nil {
			t.Error(err)
		}
		if err := in.Respond(context.Background(), Meta{Achieved: Some(LevelStored)}, nil); err != nil {
			t.Error(err)
		}
	}()
	in := must1(p.req.Request(t.Context(), Meta{Trace: NewTrace()}, []byte("record")))(t)
	if got := in.Meta(); got.Achieved != Some(LevelStored) || got.Trace.IsZero() {
		t.Errorf("got %+v, want a confirm with the trace of its request", got)
	}
	if got := collect(t, in); got != "" {
		t.Errorf("got the payload %q", got)
	}
}

// A draining server refuses new work and completes work in flight.
func TestServerDrains(t *testing.T) {
	p := newPair(t, Options{})
	reply := make(chan string, 1)
	go func() {
		in, err := p.req.Request(context.Background(), Meta{}, nil)
		if err != nil {
			t.Error(err)
			reply <- ""
			return
		}
		b, err := in.Collect(100)
		if err != nil {
			t.Error(err)
		}
		reply <- string(b)
	}()
	in := must1(p.rep.Accept(t.Context()))(t)
	p.s.rt.host.Draining.Store(true) // the first step of Drain
	_, refused, err := p.req.Open(t.Context(), Meta{})
	check(t, err)
	_, err = refused.Recv()
	wantErr(t, err, ErrRejected)
	out := must1(p.push.Open(t.Context(), Meta{}))(t)
	for err = nil; err == nil; {
		_, err = out.Write(make([]byte, 1000))
	}
	wantErr(t, err, ErrRejected)
	if e, ok := errors.AsType[*transport.StopError](err); !ok || e.Code != transport.CodeShutdown {
		t.Errorf("a new transfer: got %v, want a stop with SHUTDOWN", err)
	}
	out.Cancel()
	check(t, in.Respond(t.Context(), Meta{}, []byte("late")))
	if got := <-reply; got != "late" {
		t.Errorf("got %q", got)
	}
}

func TestShutdownIsIdempotent(t *testing.T) {
	p := newPair(t, Options{})
	for range 2 {
		check(t, p.s.rt.Shutdown())
	}
	_, err := p.pull.Recv(t.Context())
	wantErr(t, err, ErrClosed)
	l := p.s.rt.Listener()
	_, err = l.Puller("/x")
	wantErr(t, err, ErrClosed)
	_, err = l.BindQUIC("127.0.0.1:0", ServerTLS{Identity: p.s.id})
	wantErr(t, err, ErrClosed)
	wantErr(t, p.s.rt.Pusher(ClientTLS{}).Connect(t.Context(), p.s.url("/p")), ErrClosed)
	for range 2 {
		check(t, p.req.Close())
	}
	_, err = p.req.Request(t.Context(), Meta{}, nil)
	wantErr(t, err, ErrClosed)
}

// A message larger than the send queue bypasses it.
func TestSendLargerThanQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, Options{Limits: Limits{SubscriberBufferBytes: 10}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		check(t, p.push.Send(ctx, Meta{}, []byte("longer than ten bytes")))
		if got := collect(t, must1(p.pull.Recv(deadline(t)))(t)); got != "longer than ten bytes" {
			t.Errorf("got %q", got)
		}
	})
}

// If the link closes while a message waits for queue space, the message goes to the outbox.
func TestLinkEndsWhileSendWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, Options{EndpointQueue: 1, Limits: Limits{MaxConcurrentUniStreams: 4}})
		const all = 20
		sent := make(chan int, all)
		go func() {
			for i := range all {
				if err := p.push.Send(context.Background(), Meta{}, []byte{byte(i)}); err != nil {
					t.Error(err)
				}
				sent <- i
			}
		}()
		time.Sleep(time.Minute)
		before := len(sent)
		check(t, p.s.rt.Shutdown())
		time.Sleep(time.Minute)
		if got := p.push.Queued(); got != all-before {
			t.Errorf("%d of %d messages are in the outbox", got, all-before)
		}
	})
}

// gatedLink opens no one-way stream until gate is closed.
type gatedLink struct {
	transport.Link
	gate chan struct{}
}

func (l gatedLink) OpenUni(ctx context.Context) (transport.SendStream, error) {
	<-l.gate
	return l.Link.OpenUni(ctx)
}

// Transfers must not take the streams that the HELLO needs.
func TestConnectionIsNotUsedBeforeItsHelloIsSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rig := newRig(t)
		link := gatedLink{rig.raw(rig.server(Options{})), make(chan struct{})}
		rt := rig.runtime(Options{})
		c := must1(rt.host.StartConn(link, rt.Listener().ns, nil))(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantErr(t, c.Negotiated(ctx), context.DeadlineExceeded)
		close(link.gate)
		check(t, c.Negotiated(t.Context()))
	})
}

// A full endpoint blocks the sender until the receiver starts accepting.
func TestFullEndpointBlocksSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, Options{EndpointQueue: 1, Limits: Limits{MaxConcurrentUniStreams: 4}})
		sent := make(chan int, 100)
		go func() {
			for i := range 20 {
				if err := p.push.Send(context.Background(), Meta{}, []byte{byte(i)}); err != nil {
					t.Error(err)
				}
				sent <- i
			}
		}()
		time.Sleep(time.Minute)
		// The HELLO stream is closed, so all four streams carry transfers: one in the endpoint's
		// queue and three blocked. The sender holds two more: one waiting for a stream and one in
		// its send queue.
		if n := len(sent); n < 4 || n > 6 {
			t.Errorf("sent %d messages to a stalled receiver, want 4 to 6", n)
		}
		seen := map[string]bool{}
		for range 20 {
			seen[collect(t, must1(p.pull.Recv(deadline(t)))(t))] = true
		}
		if len(seen) != 20 {
			t.Errorf("%d of 20 arrived", len(seen))
		}
	})
}

func TestTooManyConnections(t *testing.T) {
	rig := newRig(t)
	s := rig.server(Options{MaxConnections: 2})
	c := rig.runtime(Options{})
	for range 2 {
		connect(t, c.Peer(ClientTLS{}), s.url("/p"))
	}
	err := c.Peer(ClientTLS{}).Connect(t.Context(), s.url("/p"))
	wantErr(t, err, ErrLimitExceeded)
}

func TestTraceparent(t *testing.T) {
	good := "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	tr := must1(ParseTraceparent(good))(t)
	if tr.Traceparent() != good {
		t.Errorf("got %s back", tr.Traceparent())
	}
	must1(ParseTraceparent("01" + good[2:] + "-more"))(t)
	for name, s := range map[string]string{
		"empty": "", "short": good[:54], "long": good + "0", "version ff": "ff" +
			good[2:], "capitals": "00-0AF7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
		"no trace": "00-00000000000000000000000000000000-b7ad6b7169203331-01",
		"no span":  "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
		"not hex":  "00-0af7651916cd43dd8448eb211c80319c-b7ad6b716920333x-01", "separator": good[:35] + "_" +
			good[36:], "later version without separator": "01" + good[2:] + "x",
	} {
		if _, err := ParseTraceparent(s); !errors.Is(err, ErrTraceparent) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if n := NewTrace(); n.IsZero() || bytes.Equal(n.TraceID[:], tr.TraceID[:]) || (Trace{}).Traceparent() != "" {
		t.Errorf("got %+v", n)
	}
}

// An application-defined error code arrives with its message.
func TestApplicationErrors(t *testing.T) {
	for _, tt := range []struct {
		code          ErrorCode
		message, want string
		outcome       error
	}{
		{FirstApplicationCode + 7, "no such account", "no such account", ErrApplication},
		{1 << 40, "", "", ErrApplication},
		{CodeRejected, strings.Repeat("é", 600), strings.Repeat("é", 512), ErrRejected},
	} {
		p := newPair(t, Options{})
		go func() {
			in, err := p.rep.Accept(context.Background())
			if err == nil {
				err = in.Refuse(tt.code, tt.message)
			}
			if err != nil {
				t.Error(err)
			}
		}()
		_, err := p.req.Request(t.Context(), Meta{}, nil)
		wantErr(t, err, tt.outcome)
		if e, ok := errors.AsType[*ReplyError](err); !ok || e.Code != tt.code || e.Message != tt.want {
			t.Errorf("got %v, want the code %d with %q", err, tt.code, tt.want)
		}
	}
	p := newPair(t, Options{})
	go func() { _, _ = p.req.Request(context.Background(), Meta{}, nil) }() // it is refused below
	in := must1(p.rep.Accept(t.Context()))(t)
	wantErr(t, in.Refuse(FirstApplicationCode-1, ""), ErrUnsupported)
	check(t, in.Refuse(CodeRejected, ""))
}

// The handler's context is canceled when the requester gives up.
func TestRequesterCancelsHandlerContext(t *testing.T) {
	p := newPair(t, Options{})
	ctx, cancel := context.WithCancel(t.Context())
	go func() { _, _ = p.req.Request(ctx, Meta{}, nil) }() // it is canceled
	in := must1(p.rep.Accept(t.Context()))(t)
	defer in.Close()
	work, stop := context.WithCancel(in.Context())
	defer stop()
	check(t, work.Err())
	cancel()
	<-work.Done()
	wantErr(t, in.Context().Err(), context.Canceled)
}

// OnRequest is called on both sides.
func TestRequestsAreObserved(t *testing.T) {
	var mu sync.Mutex
	got := map[bool][]RequestInfo{}
	opts := Options{OnRequest: func(i RequestInfo) {
		mu.Lock()
		defer mu.Unlock()
		got[i.Served] = append(got[i.Served], i)
	}}
	r := newRig(t)
	s := r.server(opts)
	rep := must1(s.Replier("/r"))(t)
	c := r.runtime(opts)
	req := c.Requester(ClientTLS{})
	connect(t, req, s.url("/r"))
	var replying sync.WaitGroup
	replying.Go(func() {
		for range 2 {
			in, err := rep.Accept(context.Background())
			if err != nil {
				t.Error(err)
				return
			}
			if string(must1(in.Body().Collect(10))(t)) == "refuse" {
				err = in.Refuse(FirstApplicationCode, "")
			} else {
				err = in.Respond(context.Background(), Meta{}, nil)
			}
			if err != nil {
				t.Error(err)
			}
		}
	})
	must1(req.Request(t.Context(), Meta{}, nil))(t)
	_, err := req.Request(t.Context(), Meta{}, []byte("refuse"))
	wantErr(t, err, ErrApplication)
	replying.Wait()
	check(t, c.Shutdown())
	check(t, s.rt.Shutdown())
	mu.Lock()
	defer mu.Unlock()
	for incoming, infos := range got {
		if len(infos) != 2 || infos[0].Err != nil || !errors.Is(infos[1].Err, ErrApplication) ||
			infos[0].Path != "/r" {
			t.Errorf("incoming %v: got %+v", incoming, infos)
		}
	}
	if len(got) != 2 {
		t.Errorf("OnRequest was called on one side only: %v", got)
	}
}

func TestConnections(t *testing.T) {
	overEach(t, func(t *testing.T, r *rig) {
		s := r.server(Options{})
		must1(s.Replier("/r"))(t)
		c := r.runtime(Options{})
		connect(t, c.Requester(ClientTLS{}), s.url("/r"))
		got := c.Connections()
		if len(got) != 1 || !got[0].Dialled || got[0].Since.IsZero() || r.over == OverQUIC &&
			got[0].Transport.SentBytes == 0 {
			t.Errorf("got %+v", got)
		}
	})
}

// Serve handles requests concurrently and maps handler errors to error codes.
func TestServe(t *testing.T) {
	p := newPair(t, Options{})
	ctx, stop := context.WithCancel(t.Context())
	serveErr := make(chan error)
	both := make(chan struct{}) // a rendezvous of two handlers
	go func() {
		serveErr <- p.rep.Serve(ctx, func(ctx context.Context, r *IncomingRequest) error {
			switch b, err := r.Body().Collect(100); string(b) {
			case "meet":
				select {
				case both <- struct{}{}:
				case <-both:
				}
				return r.Respond(ctx, Meta{}, nil)
			case "own":
				return &ReplyError{Code: FirstApplicationCode, Message: "mine"}
			case "secret":
				return errors.New("password is swordfish")
			default:
				return err
			}
		})
	}()
	met := make(chan error)
	for range 2 {
		go func() {
			_, err := p.req.Request(context.Background(), Meta{}, []byte("meet"))
			met <- err
		}()
	}
	check(t, errors.Join(<-met, <-met))
	for body, want := range map[string]*ReplyError{
		"own": {Code: FirstApplicationCode, Message: "mine"}, "secret": {Code: CodeInternal},
		"nothing": {Code: CodeNoReply},
	} {
		_, err := p.req.Request(t.Context(), Meta{}, []byte(body))
		if e, ok := errors.AsType[*ReplyError](err); !ok || *e != *want {
			t.Errorf("%s: got %v, want %v", body, err, want)
		}
	}
	stop()
	wantErr(t, <-serveErr, context.Canceled)
}

// publishBacklog publishes n messages to a subscriber that can receive only two until it reads.
func publishBacklog(t *testing.T, n int) (*server, *Subscriber) {
	t.Helper()
	rig := newRig(t)
	s := rig.server(Options{})
	p := must1(s.Publisher("/p"))(t)
	sub := rig.subscriber(Options{Limits: Limits{MaxConcurrentUniStreams: 2}}, s.url("/p"), "")
	s.subscribers(t, "/p", 1, 1)
	for range n {
		if queued := must1(p.Publish(Meta{}, make([]byte, 32<<10)))(t); queued != 1 {
			t.Fatalf("queued %d copies, want 1", queued)
		}
	}
	return s, sub
}

func TestDrainWaitsForPublishedMessages(t *testing.T) {
	const messages = 20
	s, sub := publishBacklog(t, messages)
	drained := make(chan Drained, 1)
	go func() {
		d, _ := s.rt.Drain(time.Minute)
		drained <- d
	}()
	for !s.host.Draining.Load() {
		yield()
	}
	for range messages {
		received(t, sub)
	}
	if got, want := <-drained, (Drained{Delivered: messages}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestExpiredDrainCountsQueuedMessages(t *testing.T) {
	const messages = 20
	s, _ := publishBacklog(t, messages)
	if got := must1(s.rt.Drain(0))(t); got.Delivered+got.Outstanding < messages {
		t.Errorf("got %+v, want all %d messages counted", got, messages)
	}
}

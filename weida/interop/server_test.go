package interop

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

// mib is the largest payload that is read into memory.
const mib = 1 << 20

// payload returns n bytes of a pattern that both sides can generate.
func payload(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i ^ i>>8 ^ i>>16)
	}
	return b
}

// digest returns a transfer's length and hash, or "broken off" if reading fails.
func digest(r io.Reader) string {
	h := fnv.New64a()
	n, err := io.Copy(h, r)
	if err != nil {
		return "broken off"
	}
	return fmt.Sprintf("%d %016x", n, h.Sum64())
}

func digestOf(b []byte) string { return digest(strings.NewReader(string(b))) }

// events records the server's observations, by path.
type events struct {
	mu     sync.Mutex
	byPath map[string]chan string
}

func (e *events) of(path string) chan string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.byPath[path] == nil {
		if e.byPath == nil {
			e.byPath = make(map[string]chan string)
		}
		e.byPath[path] = make(chan string, 10_000)
	}
	return e.byPath[path]
}

// goServer is the Go implementation of the test server.
type goServer struct {
	t      testing.TB
	ctx    context.Context
	rt     *weida.Runtime
	l      *weida.Listener
	seen   events
	serves sync.WaitGroup
}

func orderedOptions() weida.Options {
	g := weida.Guarantees{
		Ordering: weida.OrderReassemble, Deduplication: weida.DedupBounded, DedupWindowMillis: 60_000,
	}
	return weida.Options{Offered: g, Required: g}
}

// startGo serves on all carriers until the test ends, and returns the addresses.
func startGo(t testing.TB, client weida.Fingerprint) map[string]string {
	id := must(weida.GenerateIdentity())(t)
	dir := socketDir(t)
	at := map[string]string{}
	for prefix, o := range map[string]weida.Options{"": {}, "ordered-": orderedOptions()} {
		s := &goServer{t: t, rt: must(weida.NewRuntime(o))(t)}
		var stop context.CancelFunc
		s.ctx, stop = context.WithCancel(context.Background())
		s.l = s.rt.Listener()
		t.Cleanup(func() {
			stop()
			check(t, s.rt.Shutdown())
			s.serves.Wait()
		})
		s.requests()
		s.transfers()
		s.patterns()
		b := must(broker.New(s.l, broker.Options{Queues: []broker.QueueOptions{{Path: "/jobs"}, {Path: "/more"}}}))(t)
		s.serves.Go(func() { _ = b.Serve(s.ctx) }) // it ends with the context

		quic := must(s.l.BindQUIC("127.0.0.1:0", weida.ServerTLS{Identity: id}))(t)
		at[prefix+"quic"] = fmt.Sprintf("weida://%v@%v", id.Fingerprint(), quic.Addr())
		trust := weida.TrustPins(client)
		trusted := must(s.l.BindQUIC("127.0.0.1:0", weida.ServerTLS{Identity: id, ClientTrust: &trust}))(t)
		at[prefix+"trusted"] = fmt.Sprintf("weida://%v@%v", id.Fingerprint(), trusted.Addr())
		socket := filepath.Join(dir, prefix+"go.sock")
		must(s.l.BindUnix(socket))(t)
		at[prefix+"unix"] = "weida+unix://" + strings.ReplaceAll(socket, "/", "%2F")
	}
	return at
}

// socketDir returns a directory whose path is short enough for a socket.
func socketDir(t testing.TB) string {
	dir := must(os.MkdirTemp("", "weida"))(t)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	return dir
}

// answer handles each request to path in a new goroutine.
func (s *goServer) answer(path string, handle func(r *weida.IncomingRequest) error) {
	replier := must(s.l.Replier(path))(s.t)
	s.serves.Go(func() {
		for {
			r, err := replier.Accept(s.ctx)
			if err != nil {
				return
			}
			s.serves.Go(func() {
				defer r.Close()
				_ = handle(r) // peers may abort requests
			})
		}
	})
}

// receive passes each transfer from recv to handle.
func (s *goServer) receive(recv func(context.Context) (*weida.IncomingTransfer, error),
	handle func(t *weida.IncomingTransfer),
) {
	s.serves.Go(func() {
		for {
			t, err := recv(s.ctx)
			if err != nil {
				return
			}
			handle(t)
		}
	})
}

// respond replies once the request has ended. An earlier reply would stop it, and the crates' surveyor
// leaves out a respondent to which it could not write.
func (s *goServer) respond(r *weida.IncomingRequest, body string) error {
	_, _ = io.Copy(io.Discard, r.Body()) // it may have been read already
	return r.Respond(s.ctx, weida.Meta{}, []byte(body))
}

func (s *goServer) requests() {
	s.answer("/echo", func(r *weida.IncomingRequest) error {
		body, err := r.Body().Collect(mib)
		if err != nil {
			return err
		}
		return r.Respond(s.ctx, weida.Meta{ContentType: r.Meta().ContentType}, body)
	})
	s.answer("/stream", func(r *weida.IncomingRequest) error {
		body := r.TakeBody()
		defer body.Close()
		reply, err := r.Reply(s.ctx, weida.Meta{})
		if err != nil {
			return err
		}
		defer reply.Cancel()
		if _, err := io.Copy(reply, body); err != nil {
			return err
		}
		_, err = reply.Finish()
		return err
	})
	s.answer("/refuse", func(r *weida.IncomingRequest) error { return r.Refuse(weida.CodeRejected, "") })
	s.answer("/silent", func(r *weida.IncomingRequest) error {
		_, err := r.Body().Collect(mib)
		return err
	})
	s.answer("/wait", func(r *weida.IncomingRequest) error {
		if _, err := r.Body().Collect(mib); err != nil {
			return err
		}
		s.seen.of("/wait") <- "asked"
		select {
		case <-r.Canceled():
			s.seen.of("/wait") <- "canceled"
		case <-s.ctx.Done():
		}
		return nil
	})
	release := make(chan struct{}, 1)
	s.answer("/late", func(r *weida.IncomingRequest) error {
		body, err := r.Body().Collect(mib)
		if err != nil {
			return err
		}
		s.seen.of("/late") <- "asked"
		select {
		case <-release:
		case <-s.ctx.Done():
		}
		return s.respond(r, string(body))
	})
	s.answer("/release", func(r *weida.IncomingRequest) error {
		release <- struct{}{}
		return s.respond(r, "")
	})
	s.answer("/who", func(r *weida.IncomingRequest) error {
		peer := r.Meta().Peer
		who := "nobody"
		if key, ok := peer.Fingerprint(); ok {
			who = key.String()
		} else if peer != (weida.PeerIdentity{}) {
			who = fmt.Sprintf("uid %d", peer.UID)
		}
		return s.respond(r, who)
	})
	s.answer("/events", func(r *weida.IncomingRequest) error {
		path, err := r.Body().Collect(mib)
		if err != nil {
			return err
		}
		select {
		case what := <-s.seen.of(string(path)):
			return s.respond(r, what)
		case <-r.Canceled():
			return errors.New("request canceled")
		}
	})
}

func (s *goServer) transfers() {
	s.receive(must(s.l.Puller("/pull"))(s.t).Recv, func(t *weida.IncomingTransfer) {
		s.serves.Go(func() { s.seen.of("/pull") <- digest(t) })
	})
	s.receive(must(s.l.Puller("/broken"))(s.t).Recv, func(t *weida.IncomingTransfer) {
		s.seen.of("/broken") <- "begun"
		s.seen.of("/broken") <- digest(t)
	})
	s.receive(must(s.l.Puller("/refusing"))(s.t).Recv, func(t *weida.IncomingTransfer) { _ = t.Close() })
	s.receive(must(s.l.Puller("/ordered"))(s.t).Recv, func(t *weida.IncomingTransfer) {
		body, err := t.Collect(mib)
		if err != nil {
			body = []byte(err.Error())
		}
		s.seen.of("/ordered") <- fmt.Sprintf("%s missed %d", body, t.Meta().Gap.Missed())
	})
	s.receive(must(s.l.Puller("/report"))(s.t).Recv, func(t *weida.IncomingTransfer) {
		reporter := t.Reporter()
		if reporter == nil {
			return
		}
		defer reporter.Finish()
		defer t.Close()
		if _, err := io.CopyN(io.Discard, t, 1000); err != nil {
			return
		}
		reporter.Report(20, 1000)
		if n, err := io.Copy(io.Discard, t); err == nil {
			reporter.Report(weida.LevelProcessed, uint64(1000+n))
		}
	})
	raw := must(s.l.Acceptor("/raw"))(s.t)
	s.serves.Go(func() {
		for {
			in, err := raw.Accept(s.ctx)
			switch {
			case err != nil:
				return
			case in.Transfer != nil:
				s.seen.of("/raw") <- digest(in.Transfer)
			case in.Request != nil:
				_ = s.respond(in.Request, "exchange")
			}
		}
	})
}

// publish executes a /publish command and returns the number of copies queued.
func (s *goServer) publish(p *weida.Publisher, order string) (int, error) {
	words := strings.Split(order, " ")
	length, err := strconv.Atoi(words[2])
	if err != nil {
		return 0, err
	}
	meta := weida.Meta{Topic: words[0]}
	if words[1] == "stream" {
		w, err := p.Open(s.ctx, meta)
		if err != nil {
			return 0, err
		}
		defer w.Cancel()
		for chunk := range slices.Chunk(payload(length), 64<<10) {
			if _, err := w.WriteWithin(chunk, checkTimeout); err != nil {
				return 0, err
			}
		}
		return w.Finish()
	}
	count, err := strconv.Atoi(words[1])
	copies := 0
	for i := range count {
		n, err := p.Publish(meta, append([]byte(fmt.Sprint(i, " ")), payload(length)...))
		if err != nil {
			return 0, err
		}
		copies += n
	}
	return copies, err
}

func (s *goServer) patterns() {
	publisher := must(s.l.Publisher("/topics"))(s.t)
	s.answer("/publish", func(r *weida.IncomingRequest) error {
		order, err := r.Body().Collect(mib)
		if err != nil {
			return err
		}
		copies, err := s.publish(publisher, string(order))
		if err != nil {
			return r.Refuse(weida.CodeInternal, err.Error())
		}
		return s.respond(r, strconv.Itoa(copies))
	})
	pair := must(s.l.Pair("/pair"))(s.t)
	s.receive(pair.Recv, func(t *weida.IncomingTransfer) {
		if body, err := t.Collect(mib); err == nil {
			_ = pair.Send(s.ctx, weida.Meta{}, body)
		}
	})
	for _, path := range []string{"/survey/a", "/survey/b"} {
		s.answer(path, func(r *weida.IncomingRequest) error { return s.respond(r, path) })
	}
	bus := must(s.l.Bus("/bus", weida.ClientTLS{}))(s.t)
	s.answer("/join", func(r *weida.IncomingRequest) error {
		url, err := r.Body().Collect(mib)
		if err == nil {
			err = bus.Connect(s.ctx, string(url))
		}
		if err != nil {
			return r.Refuse(weida.CodeInternal, err.Error())
		}
		return s.respond(r, "")
	})
	s.receive(bus.Recv, func(t *weida.IncomingTransfer) {
		if body, err := t.Collect(mib); err == nil {
			_, _ = bus.Send(weida.Meta{}, body)
		}
	})
}

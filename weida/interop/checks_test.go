package interop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/weida"
)

// large exceeds every receiver's window.
const large = 8 * mib

// caller runs the Go checks against a server.
type caller struct {
	t      testing.TB
	ctx    context.Context
	rt     *weida.Runtime
	at     map[string]string // base, trusted, ordered, socket
	client *weida.Identity   // trusted by the server
}

var goChecks = map[string]func(c *caller){
	"request": (*caller).request, "many_requests": (*caller).manyRequests,
	"stream_both_ways": (*caller).streamBothWays, "late_reply": (*caller).lateReply,
	"refused_requests": (*caller).refusedRequests, "abandoned_reply": (*caller).abandonedReply,
	"push": (*caller).push, "push_large": (*caller).pushLarge, "canceled_push": (*caller).canceledPush,
	"refused_push": (*caller).refusedPush, "raw_streams": (*caller).rawStreams, "publish": (*caller).publish,
	"pair": (*caller).pair, "survey": (*caller).survey, "bus": (*caller).bus, "reports": (*caller).reports,
	"identities": (*caller).identities, "order": (*caller).order, "published_order": (*caller).publishedOrder,
	"queue": (*caller).queue, "pushed_queue": (*caller).pushedQueue,
}

// skipped lists, by client, server and carrier, the checks that the crates also fail against
// themselves.
var skipped = map[string][]string{
	// The crates' receiver may mistake a later transfer for the start of a sequence.
	"go to rust over quic":   {"order"},
	"rust to rust over quic": {"order"},
	// Over Unix sockets, their server reads refused transfers to the end, and closes a request to
	// an unknown path without replying. It drops a report unless a parked connection is available
	// immediately.
	"go to rust over unix": {"order", "refused_push", "refused_requests", "reports"},
	// Their client receives reports only if it parks connections, as subscribers do. It keeps
	// reading a reply that it has abandoned, and their server takes the end of any request for that.
	"rust to go over unix":   {"abandoned_reply", "reports"},
	"rust to rust over unix": {"abandoned_reply", "order", "refused_push", "refused_requests", "reports"},
}

func (c *caller) unix() bool { return strings.HasPrefix(c.at["base"], weida.SchemeUnix) }

func (c *caller) equal(what string, got, want any) {
	c.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		c.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func (c *caller) requester(path string) *weida.Requester {
	c.t.Helper()
	r := c.rt.Requester(weida.ClientTLS{})
	check(c.t, r.Connect(c.ctx, c.at["base"]+path))
	return r
}

func (c *caller) pusher(path string) *weida.Pusher {
	c.t.Helper()
	p := c.rt.Pusher(weida.ClientTLS{})
	check(c.t, p.Connect(c.ctx, c.at["base"]+path))
	return p
}

func (c *caller) ask(r *weida.Requester, body string) string {
	c.t.Helper()
	reply := must(r.Request(c.ctx, weida.Meta{}, []byte(body)))(c.t)
	return string(must(reply.Collect(mib))(c.t))
}

func (c *caller) request() {
	r := c.requester("/echo")
	for _, n := range []int{0, 1, 100, 100_000} {
		reply := must(r.Request(c.ctx, weida.Meta{ContentType: "text/x"}, payload(n)))(c.t)
		c.equal("content type", reply.Meta().ContentType, "text/x")
		c.equal("reply", digest(reply), digestOf(payload(n)))
	}
}

func (c *caller) manyRequests() {
	r := c.requester("/echo")
	done := make(chan error)
	const tasks = 20
	for task := range tasks {
		go func() {
			var failed error
			for i := range 50 {
				body := fmt.Sprint(task, i)
				reply, err := r.Request(c.ctx, weida.Meta{}, []byte(body))
				var got []byte
				if err == nil {
					got, err = reply.Collect(mib)
				}
				if err == nil && string(got) != body {
					err = fmt.Errorf("got %q, want %q", got, body)
				}
				if err != nil {
					failed = err
					break
				}
			}
			done <- failed
		}()
	}
	for range tasks {
		if err := <-done; err != nil {
			c.t.Error(err)
		}
	}
}

func (c *caller) streamBothWays() {
	out, reply, err := c.requester("/stream").Open(c.ctx, weida.Meta{})
	check(c.t, err)
	written := make(chan error, 1)
	go func() {
		for chunk := range slices.Chunk(payload(large), 100_000) {
			if _, err := out.Write(chunk); err != nil {
				written <- err
				return
			}
		}
		_, err := out.Finish()
		written <- err
	}()
	c.equal("echo", digest(must(reply.Recv())(c.t)), digestOf(payload(large)))
	check(c.t, <-written)
}

func (c *caller) lateReply() {
	events, release := c.requester("/events"), c.requester("/release")
	out, reply, err := c.requester("/late").Open(c.ctx, weida.Meta{})
	check(c.t, err)
	must(out.Write([]byte("question")))(c.t)
	must(out.Finish())(c.t)
	c.equal("event", c.ask(events, "/late"), "asked")
	c.ask(release, "")
	c.equal("reply", string(must(must(reply.Recv())(c.t).Collect(mib))(c.t)), "question")
}

func (c *caller) refusedRequests() {
	want := map[string]error{
		"/refuse": weida.ErrRejected, "/silent": weida.ErrNoReply, "/nowhere": weida.ErrUnknownEndpoint,
		"/pull": weida.ErrUnsupported,
	}
	for path, outcome := range want {
		if _, err := c.requester(path).Request(c.ctx, weida.Meta{}, []byte("x")); !errors.Is(err, outcome) {
			c.t.Errorf("%s: got %v, want %v", path, err, outcome)
		}
	}
}

func (c *caller) abandonedReply() {
	events := c.requester("/events")
	out, reply, err := c.requester("/wait").Open(c.ctx, weida.Meta{})
	check(c.t, err)
	must(out.Write([]byte("x")))(c.t)
	must(out.Finish())(c.t)
	c.equal("event", c.ask(events, "/wait"), "asked")
	check(c.t, reply.Close())
	c.equal("event", c.ask(events, "/wait"), "canceled")
}

func (c *caller) push() {
	p, events := c.pusher("/pull"), c.requester("/events")
	const n = 200
	var want, got []string
	for i := range n {
		check(c.t, p.Send(c.ctx, weida.Meta{}, payload(i)))
		want = append(want, digestOf(payload(i)))
	}
	for range n {
		got = append(got, c.ask(events, "/pull"))
	}
	slices.Sort(want)
	slices.Sort(got)
	c.equal("pushed", got, want)
}

func (c *caller) pushLarge() {
	events := c.requester("/events")
	out := must(c.pusher("/pull").Open(c.ctx, weida.Meta{}))(c.t)
	must(out.Write(payload(large)))(c.t)
	check(c.t, must(out.Finish())(c.t).Wait(c.ctx))
	c.equal("pushed", c.ask(events, "/pull"), digestOf(payload(large)))
}

func (c *caller) canceledPush() {
	events := c.requester("/events")
	out := must(c.pusher("/broken").Open(c.ctx, weida.Meta{}))(c.t)
	must(out.Write(payload(100_000)))(c.t)
	c.equal("event", c.ask(events, "/broken"), "begun")
	out.Cancel()
	c.equal("event", c.ask(events, "/broken"), "broken off")
}

func (c *caller) refusedPush() {
	for path, want := range map[string]error{
		"/refusing": weida.ErrRejected, "/nowhere": weida.ErrUnknownEndpoint, "/echo": weida.ErrUnsupported,
	} {
		if c.unix() {
			if path == "/echo" {
				continue // sockets have no stream kinds
			}
			want = weida.ErrCanceled
		}
		out := must(c.pusher(path).Open(c.ctx, weida.Meta{}))(c.t)
		if _, err := out.Write(payload(large)); !errors.Is(err, want) {
			c.t.Errorf("%s: got %v, want %v", path, err, want)
		}
	}
}

func (c *caller) rawStreams() {
	p := c.rt.Peer(weida.ClientTLS{})
	check(c.t, p.Connect(c.ctx, c.at["base"]+"/raw"))
	out, reply, err := p.OpenBi(c.ctx, weida.Meta{})
	check(c.t, err)
	must(out.Finish())(c.t)
	c.equal("reply", string(must(must(reply.Recv())(c.t).Collect(mib))(c.t)), "exchange")
	if c.unix() {
		return
	}
	out = must(p.Open(c.ctx, weida.Meta{}))(c.t)
	must(out.Write([]byte("transfer")))(c.t)
	must(out.Finish())(c.t)
	c.equal("event", c.ask(c.requester("/events"), "/raw"), digestOf([]byte("transfer")))
}

func (c *caller) published(s *weida.Subscriber, topic string, body []byte) {
	c.t.Helper()
	m := must(s.Recv(c.ctx))(c.t)
	c.equal("topic", m.Meta().Topic.Value, topic)
	c.equal("body", digest(m), digestOf(body))
}

// publishUntilSubscribed publishes repeatedly until the SUBSCRIBE has reached the server.
func (c *caller) publishUntilSubscribed(publish *weida.Requester, order string) {
	c.t.Helper()
	for c.ask(publish, order) == "0" {
	}
}

func (c *caller) publish() {
	s := c.rt.Subscriber(weida.ClientTLS{})
	check(c.t, s.Subscribe("px.*"))
	check(c.t, s.Connect(c.ctx, c.at["base"]+"/topics"))
	publish := c.requester("/publish")
	c.publishUntilSubscribed(publish, "px.eur 1 0")
	c.published(s, "px.eur", []byte("0 "))
	for _, topic := range []string{"px", "px.eur.spot", "pxx.eur"} {
		c.equal(topic, c.ask(publish, topic+" 1 0"), "0")
	}
	check(c.t, s.Subscribe("all.#"))
	c.publishUntilSubscribed(publish, "all 1 0")
	c.published(s, "all", []byte("0 "))
	c.equal("copies", c.ask(publish, "all.of.it 5 100000"), "5")
	var want, got []string
	for i := range 5 {
		want = append(want, digestOf(append([]byte(fmt.Sprint(i, " ")), payload(100_000)...)))
		got = append(got, digest(must(s.Recv(c.ctx))(c.t)))
	}
	slices.Sort(want)
	slices.Sort(got)
	c.equal("messages", got, want)
	c.equal("copies", c.ask(publish, fmt.Sprint("all stream ", large)), "1")
	c.published(s, "all", payload(large))
	s.Unsubscribe("all.#")
	for c.ask(publish, "all 1 0") != "0" {
	}
}

func (c *caller) pair() {
	p := c.rt.Pair(weida.ClientTLS{})
	check(c.t, p.Connect(c.ctx, c.at["base"]+"/pair"))
	for i := range 5 {
		body := fmt.Sprint("message ", i)
		check(c.t, p.Send(c.ctx, weida.Meta{}, []byte(body)))
		c.equal("echo", string(must(must(p.Recv(c.ctx))(c.t).Collect(mib))(c.t)), body)
	}
}

func (c *caller) survey() {
	s := c.rt.Surveyor(weida.ClientTLS{})
	check(c.t, s.Connect(c.ctx, c.at["base"]+"/survey/a"))
	check(c.t, s.Connect(c.ctx, c.at["base"]+"/survey/b"))
	run := must(s.Survey(c.ctx, weida.Meta{}, []byte("who?"), checkTimeout))(c.t)
	defer run.Close()
	var got []string
	for {
		answer, err := run.Next(c.ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		check(c.t, err)
		check(c.t, answer.Err)
		got = append(got, string(must(answer.Reply.Collect(mib))(c.t)))
	}
	slices.Sort(got)
	c.equal("answers", got, []string{"/survey/a", "/survey/b"})
}

func (c *caller) bus() {
	l := c.rt.Listener()
	member := must(l.Bus("/bus", weida.ClientTLS{}))(c.t)
	var url string
	if c.unix() {
		socket := filepath.Join(socketDir(c.t), "s")
		must(l.BindUnix(socket))(c.t)
		url = "weida+unix://" + strings.ReplaceAll(socket, "/", "%2F")
	} else {
		b := must(l.BindQUIC("127.0.0.1:0", weida.ServerTLS{Identity: c.client}))(c.t)
		url = fmt.Sprintf("weida://%v@%v", c.client.Fingerprint(), b.Addr())
	}
	check(c.t, member.Connect(c.ctx, c.at["base"]+"/bus"))
	c.ask(c.requester("/join"), url+"/bus")
	c.equal("members", must(member.Send(weida.Meta{}, []byte("hello")))(c.t), 1)
	c.equal("echo", string(must(must(member.Recv(c.ctx))(c.t).Collect(mib))(c.t)), "hello")
}

func (c *caller) reports() {
	p := c.pusher("/report")
	for _, final := range []bool{false, true} {
		meta := weida.Meta{Report: weida.ReportOrder{
			Levels:    []weida.Level{weida.LevelProcessed, 20},
			FinalOnly: final,
		}}
		out := must(p.Open(c.ctx, meta))(c.t)
		must(out.Write(payload(3000)))(c.t)
		must(out.Finish())(c.t)
		cursors := out.Cursors()
		for cursors.Changed(c.ctx) == nil {
		}
		check(c.t, c.ctx.Err())
		c.equal("levels", cursors.Snapshot(), map[weida.Level]uint64{weida.LevelProcessed: 3000, 20: 1000})
	}
}

func (c *caller) identities() {
	if c.unix() {
		c.equal("who", c.ask(c.requester("/who"), ""), c.at["uid"])
		return
	}
	c.equal("anonymous", c.ask(c.requester("/who"), ""), "nobody")
	r := c.rt.Requester(weida.ClientTLS{Identity: c.client})
	check(c.t, r.Connect(c.ctx, c.at["trusted"]+"/who"))
	c.equal("who", c.ask(r, ""), c.client.Fingerprint())

	stranger := must(weida.GenerateIdentity())(c.t)
	r = c.rt.Requester(weida.ClientTLS{Identity: stranger})
	err := r.Connect(c.ctx, c.at["trusted"]+"/who")
	if err == nil {
		_, err = r.Request(c.ctx, weida.Meta{}, nil)
	}
	if err == nil {
		c.t.Error("a client whose key is not trusted was served")
	}
	_, authority, _ := strings.Cut(c.at["base"], "@")
	r = c.rt.Requester(weida.ClientTLS{Trust: weida.TrustPins(stranger.Fingerprint())})
	err = r.Connect(c.ctx, "weida://"+authority+"/who")
	if _, untrusted := errors.AsType[*weida.UntrustedError](err); !untrusted {
		c.t.Errorf("an unknown server: got %v, want an UntrustedError", err)
	}
}

// ordered returns a caller whose runtime requires ordering.
func (c *caller) ordered() *caller {
	o := *c
	o.rt = must(weida.NewRuntime(orderedOptions()))(c.t)
	c.t.Cleanup(func() { check(c.t, o.rt.Shutdown()) })
	o.at = map[string]string{"base": c.at["ordered"]}
	return &o
}

func (c *caller) order() {
	o := c.ordered()
	p, events := o.pusher("/ordered"), o.requester("/events")
	const n = 200
	for i := range n {
		check(c.t, p.Send(c.ctx, weida.Meta{}, fmt.Append(nil, i)))
	}
	for i := range n {
		c.equal("event", o.ask(events, "/ordered"), fmt.Sprintf("%d missed 0", i))
	}
}

func (c *caller) publishedOrder() {
	o := c.ordered()
	publish := o.requester("/publish")
	o.ask(publish, "late 10 0") // start the topic before subscribing
	s := o.rt.Subscriber(weida.ClientTLS{})
	check(c.t, s.Subscribe("#"))
	check(c.t, s.Connect(c.ctx, o.at["base"]+"/topics"))
	o.publishUntilSubscribed(publish, "late 1 0")
	o.published(s, "late", []byte("0 "))
	n := 200
	if c.unix() {
		n = 5 // each copy needs a parked connection
	}
	c.equal("copies", o.ask(publish, fmt.Sprintf("late %d 0", n)), n)
	for i := range n {
		m := must(s.Recv(c.ctx))(c.t)
		c.equal("missed", m.Meta().Gap.Missed(), 0)
		c.equal("message", string(must(m.Collect(mib))(c.t)), fmt.Sprint(i, " "))
	}
}

func (c *caller) queue() {
	producer := c.requester("/jobs")
	send := func(body string) {
		confirm := must(producer.Request(c.ctx, weida.Meta{Topic: "job"}, []byte(body)))(c.t)
		c.equal("confirm", confirm.Meta().Achieved.Value, weida.LevelAccepted)
		check(c.t, confirm.Close())
	}
	send("one")
	send("two")
	s := c.rt.Subscriber(weida.ClientTLS{})
	check(c.t, s.Subscribe("job"))
	check(c.t, s.Connect(c.ctx, c.at["base"]+"/jobs"))
	take := func(processed uint64) string {
		c.t.Helper()
		m := must(s.Recv(c.ctx))(c.t)
		reporter := m.Reporter()
		body := must(m.Collect(mib))(c.t)
		reporter.Report(weida.LevelProcessed, min(processed, uint64(len(body))))
		reporter.Finish()
		return string(body)
	}
	check(c.t, s.Grant("job", 1))
	c.equal("first", take(1), "one") // a partial report does not settle the message
	check(c.t, s.Grant("job", 3))
	rest := []string{take(mib), take(mib)}
	slices.Sort(rest) // the redelivery may arrive in any position
	c.equal("rest", rest, []string{"one", "two"})
	send("three") // settled messages are not redelivered
	check(c.t, s.Grant("job", 100))
	c.equal("last", take(mib), "three")
}

func (c *caller) pushedQueue() {
	if c.unix() {
		return // sockets have no stream kinds, and a queue accepts both
	}
	check(c.t, c.pusher("/more").Send(c.ctx, weida.Meta{Topic: "a"}, payload(100_000)))
	s := c.rt.Subscriber(weida.ClientTLS{})
	check(c.t, s.Subscribe("a"))
	check(c.t, s.Connect(c.ctx, c.at["base"]+"/more"))
	check(c.t, s.Grant("a", 10))
	c.published(s, "a", payload(100_000))
}

// checkTimeout is the time limit for one check.
const checkTimeout = 30 * time.Second

package weida_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida"
)

// detectionTime is the time allowed to notice that a peer has died or restarted.
const detectionTime = 2 * time.Second

// load sends requests continuously from several goroutines and counts the outcomes.
type load struct {
	answered, failed atomic.Int64
	first            atomic.Pointer[error] // first failure
	stop             context.CancelFunc
	workers          sync.WaitGroup
}

func startLoad(t *testing.T, r *weida.Requester) *load {
	l := &load{}
	ctx, stop := context.WithCancel(t.Context())
	l.stop = stop
	for range 4 {
		l.workers.Go(func() {
			for ctx.Err() == nil {
				in, err := r.Request(ctx, weida.Meta{}, []byte("x"))
				if err == nil {
					_, err = in.Collect(10)
				}
				switch {
				case err == nil:
					l.answered.Add(1)
				case ctx.Err() == nil:
					l.failed.Add(1)
					l.first.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	return l
}

func (l *load) end() {
	l.stop()
	l.workers.Wait()
}

// in sleeps for d of fake time and returns the number of replies received meanwhile.
func (l *load) in(d time.Duration) int64 {
	before := l.answered.Load()
	time.Sleep(d)
	return l.answered.Load() - before
}

// TestFailoverFromDeadServer kills one of two servers under load.
func TestFailoverFromDeadServer(t *testing.T) {
	testtier.Extended(t)
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(7, simnet.Conditions{Delay: time.Millisecond})
		dies, lives := startServer(t, n, identity(t)), startServer(t, n, identity(t))
		defer func() { lives.shutdown() }()
		r := clientOn(t, n, weida.Options{}).Requester(weida.ClientTLS{})
		if err := r.Connect(t.Context(), lives.host.url(echoPath)); err != nil {
			t.Fatal(err)
		}
		l := startLoad(t, r)
		defer l.end()
		alone := l.in(time.Second)
		if err := r.Connect(t.Context(), dies.host.url(echoPath)); err != nil {
			t.Fatal(err)
		}
		l.in(time.Second)
		dies.kill()
		time.Sleep(detectionTime)
		failed := l.failed.Load()
		if got := l.in(time.Second); got < alone*8/10 {
			t.Errorf("%d requests a second after one of two servers died, %d with one server", got, alone)
		}
		if got := l.failed.Load(); got != failed {
			t.Errorf("%d requests still failed later than %v after the server died", got-failed, detectionTime)
		}
	})
}

// TestRestartedServerIsFound kills a server to which an idle client is connected.
func TestRestartedServerIsFound(t *testing.T) {
	for name, downtime := range map[string]time.Duration{
		"immediately": 0, "after a second": time.Second, "after ten minutes": 10 * time.Minute,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := simnet.New(7, simnet.Conditions{Delay: time.Millisecond})
				id := identity(t)
				s := startServer(t, n, id)
				defer func() { s.shutdown() }()
				sub := clientOn(t, n, weida.Options{}).Subscriber(weida.ClientTLS{})
				if err := errors.Join(sub.Subscribe("#"), sub.Connect(t.Context(),
					s.host.url("/topics"))); err != nil {
					t.Fatal(err)
				}
				events := sub.Events()
				time.Sleep(time.Minute)
				s.kill()
				time.Sleep(downtime)
				s.restart(id)
				back := time.Now()
				for next(t, events) != "connected" {
				}
				if took := time.Since(back); took > detectionTime {
					t.Errorf("it took %v, want at most %v", took, detectionTime)
				}
			})
		})
	}
}

// TestGracefulRestartLosesNoRequests stops and starts a server under load.
func TestGracefulRestartLosesNoRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(7, simnet.Conditions{Delay: 20 * time.Millisecond})
		id := identity(t)
		s := startServer(t, n, id)
		defer func() { s.shutdown() }()
		r := clientOn(t, n, weida.Options{}).Requester(weida.ClientTLS{})
		if err := r.Connect(t.Context(), s.host.url(echoPath)); err != nil {
			t.Fatal(err)
		}
		l := startLoad(t, r)
		defer l.end()
		for range 5 {
			if l.in(time.Second) == 0 {
				t.Fatal("no request was answered")
			}
			if _, err := s.host.runtime.Drain(time.Minute); err != nil {
				t.Fatal(err)
			}
			s.shutdown()
			s.restart(id)
		}
		if l.in(3*time.Second) == 0 {
			t.Fatal("no request was answered after the last restart")
		}
		if got := l.failed.Load(); got > 0 {
			t.Errorf("%d requests failed, the first with %v", got, *l.first.Load())
		}
	})
}

// TestDrainWaitsForHandlers drains a server while it works on a request and reads a transfer.
func TestDrainWaitsForHandlers(t *testing.T) {
	for name, policy := range map[string]weida.ReconnectPolicy{
		// Each dial costs a handshake, and the server refuses them all while it drains.
		"client redials":    {Max: time.Minute},
		"client dials once": {Never: true},
	} {
		t.Run(name, func(t *testing.T) { drainWaitsForHandlers(t, weida.Options{Reconnect: policy}) })
	}
}

func drainWaitsForHandlers(t *testing.T, client weida.Options) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(7, simnet.Conditions{Delay: time.Millisecond})
		s := startServer(t, n, identity(t))
		defer func() { s.shutdown() }()
		slow, err := s.host.paths.Replier("/slow")
		if err != nil {
			t.Fatal(err)
		}
		r := clientOn(t, n, client).Requester(weida.ClientTLS{})
		if err := r.Connect(t.Context(), s.host.url("/slow")); err != nil {
			t.Fatal(err)
		}
		answered := make(chan error)
		go func() {
			in, err := r.Request(t.Context(), weida.Meta{}, nil)
			if err == nil {
				_, err = in.Collect(10)
			}
			answered <- err
		}()
		in, err := slow.Accept(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		drained := make(chan error)
		go func() {
			_, err := s.host.runtime.Drain(time.Hour)
			drained <- err
		}()
		time.Sleep(10 * time.Minute)
		if err := in.Respond(t.Context(), weida.Meta{}, []byte("late")); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(<-answered, <-drained); err != nil {
			t.Error(err)
		}
	})
}

// TestDrainWaitsForReaders drains a server whose client is slow to read its last reply.
func TestDrainWaitsForReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(7, simnet.Conditions{Delay: time.Millisecond})
		s := startServer(t, n, identity(t))
		defer func() { s.shutdown() }()
		r := clientOn(t, n, weida.Options{}).Requester(weida.ClientTLS{})
		if err := r.Connect(t.Context(), s.host.url(echoPath)); err != nil {
			t.Fatal(err)
		}
		in, err := r.Request(t.Context(), weida.Meta{}, []byte("x"))
		if err != nil {
			t.Fatal(err)
		}
		drained := make(chan error)
		go func() {
			_, err := s.host.runtime.Drain(time.Minute)
			drained <- err
		}()
		time.Sleep(800 * time.Millisecond)
		if body, err := in.Collect(10); err != nil || string(body) != "x" {
			t.Errorf("the reply is %q, %v", body, err)
		}
		read := time.Now()
		if err := <-drained; err != nil {
			t.Error(err)
		}
		if took := time.Since(read); took > 100*time.Millisecond {
			t.Errorf("the server stopped %v after the reply was read, want immediately", took)
		}
	})
}

// TestStallKeepsTransfer stalls the network in the middle of a transfer to the only server.
func TestStallKeepsTransfer(t *testing.T) {
	testtier.Extended(t)
	for _, stall := range []time.Duration{2 * time.Second, 5 * time.Second, 12 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			path := simnet.Conditions{Delay: 20 * time.Millisecond}
			n := simnet.New(7, path)
			s := startServer(t, n, identity(t))
			defer func() { s.shutdown() }()
			p := clientOn(t, n, weida.Options{}).Pusher(weida.ClientTLS{})
			if err := p.Connect(t.Context(), s.host.url(pullPath)); err != nil {
				t.Fatal(err)
			}
			n.Set(simnet.Conditions{Cut: true})
			time.AfterFunc(stall, func() { n.Set(path) })
			if err := p.Send(t.Context(), weida.Meta{}, make([]byte, beyondWindow)); err != nil {
				t.Errorf("after a stall of %v: %v", stall, err)
			}
		})
	}
}

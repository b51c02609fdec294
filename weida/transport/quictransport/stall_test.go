package quictransport

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/weida/deadlink"
	"github.com/weir-agent/weir/weida/transport"
)

// narrowPath drops the outgoing packets that exceed its MTU or its rate.
type narrowPath struct {
	net.PacketConn
	mtu, bytesPerSecond atomic.Int64 // 0 is no limit

	mu       sync.Mutex
	busyTill time.Time
}

func (p *narrowPath) WriteTo(b []byte, to net.Addr) (int, error) {
	if mtu := p.mtu.Load(); mtu > 0 && int64(len(b)) > mtu {
		return len(b), nil
	}
	if rate := p.bytesPerSecond.Load(); rate > 0 {
		p.mu.Lock()
		defer p.mu.Unlock()
		backlog := max(0, time.Until(p.busyTill))
		if backlog > time.Second {
			return len(b), nil
		}
		p.busyTill = time.Now().Add(backlog + time.Duration(len(b))*time.Second/time.Duration(rate))
	}
	return p.PacketConn.WriteTo(b, to)
}

type stallRig struct {
	*testing.T
	network          *simnet.Network
	path             *narrowPath // from the sender
	sender, receiver transport.Link
	work             sync.WaitGroup
	arrived          atomic.Int64 // whole messages
}

// onBothSides runs f in fake time, with the dialling side and with the accepting side as the sender.
func onBothSides(t *testing.T, c Config, f func(r *stallRig)) {
	for name, dials := range map[string]bool{"the sender dials": true, "the sender accepts": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &stallRig{T: t, network: simnet.New(7, simnet.Conditions{Delay: 5 * time.Millisecond})}
				r.path = &narrowPath{PacketConn: r.network.Listen()}
				if dials {
					r.sender, r.receiver = newRig(t, r.network.Listen(), r.path, ListenConfig{Config: c}, c).pair(t)
				} else {
					r.receiver, r.sender = newRig(t, r.path, r.network.Listen(), ListenConfig{Config: c}, c).pair(t)
				}
				defer r.work.Wait()
				defer r.sender.Close(transport.CodeNoError, "")
				defer r.receiver.Close(transport.CodeNoError, "")
				f(r)
			})
		})
	}
}

func (r *stallRig) send(messages, size int) {
	for range messages {
		r.work.Go(func() {
			if w, err := r.sender.OpenUni(r.Context()); err == nil {
				_, _ = w.Write(make([]byte, size)) // arrived has the outcome
				_ = w.CloseWrite()
			}
		})
	}
}

func (r *stallRig) read() {
	r.work.Go(func() {
		for {
			s, err := r.receiver.AcceptUni(r.Context())
			if err != nil {
				return
			}
			r.work.Go(func() {
				if _, err := io.Copy(io.Discard, s); err == nil {
					r.arrived.Add(1)
				}
			})
		}
	})
}

func (r *stallRig) wantArrived(messages int64) {
	r.Helper()
	if got := r.arrived.Load(); got != messages || r.sender.Err() != nil {
		r.Errorf("%d of %d messages have arrived, and the link's error is %v", got, messages, r.sender.Err())
	}
}

// senderRedials reports whether the sender has dialled a peer that is silent. Its data can hold up its keep-alives,
// and package redial then replaces the link.
func (r *stallRig) senderRedials() bool {
	silent, _ := r.sender.(transport.Watched).Silent()
	return silent && r.sender.Info().Dialled
}

func TestStalledLinkIsClosed(t *testing.T) {
	traffic := map[string]func(r *stallRig){
		"a backlog":         func(r *stallRig) { r.send(40, 4000) },
		"one large message": func(r *stallRig) { r.send(1, 1<<20) },
		"small messages beside large ones": func(r *stallRig) {
			for range 20 {
				r.send(1, 20)
				time.Sleep(time.Second)
				r.send(1, 10_000)
			}
		},
	}
	for name, c := range map[string]Config{
		"defaults": {}, "no receipts": {NoReceipts: true}, "rare keep-alives": {KeepAlive: 5 * time.Second},
	} {
		for kind, send := range traffic {
			t.Run(name+"/"+kind, func(t *testing.T) {
				onBothSides(t, c, func(r *stallRig) {
					r.read()
					r.send(50, 4000)
					time.Sleep(time.Second)
					r.path.mtu.Store(1000)
					deadline := time.After(DefaultIdleTimeout + 2*time.Second) // the first large message may be late
					send(r)
					select {
					case <-r.sender.Done():
					case <-deadline:
						if r.senderRedials() {
							return
						}
						r.Fatalf("the link is still open, and %d messages have arrived", r.arrived.Load())
					}
					wantCause(r.T, "the sender", r.sender.Err(), transport.CauseIdleTimeout)
				})
			})
		}
	}
}

func TestPeerLearnsOfAStall(t *testing.T) {
	onBothSides(t, Config{}, func(r *stallRig) {
		r.path.mtu.Store(1000)
		r.send(2, 4000)
		time.Sleep(DefaultIdleTimeout / 2)
		if r.senderRedials() {
			return
		}
		select {
		case <-r.receiver.Done():
		case <-time.After(2 * DefaultIdleTimeout):
			r.Fatal("the link is still open")
		}
		if e, _ := errors.AsType[*transport.CloseError](r.receiver.Err()); e.Text != deadlink.Reason {
			r.Errorf("got %v, want the reason %q", e, deadlink.Reason)
		}
	})
}

func TestWorkingLinkIsNotStalled(t *testing.T) {
	for name, scenario := range map[string]func(r *stallRig){
		"the receiver applies backpressure": func(r *stallRig) {
			r.send(1, 2*DefaultStreamReceiveWindow)
			time.Sleep(3 * DefaultIdleTimeout)
			r.read()
			time.Sleep(time.Minute)
			r.wantArrived(1)
		},
		"the link becomes slow": func(r *stallRig) {
			r.read()
			r.send(1, 1<<20)
			time.Sleep(time.Second)
			r.path.bytesPerSecond.Store(4000)
			r.send(100, 4000)
			time.Sleep(4 * time.Minute)
			r.wantArrived(101)
		},
		"the link is lossy": func(r *stallRig) {
			r.network.Set(simnet.Conditions{Delay: 300 * time.Millisecond, Loss: 0.2})
			r.read()
			r.send(50, 4000)
			time.Sleep(5 * time.Minute)
			r.wantArrived(50)
		},
		"the network is cut for a while": func(r *stallRig) {
			r.read()
			r.network.Set(simnet.Conditions{Cut: true})
			r.send(5, 4000)
			time.Sleep(DefaultIdleTimeout / 2)
			r.network.Set(simnet.Conditions{Delay: time.Millisecond})
			time.Sleep(time.Minute)
			r.wantArrived(5)
		},
		"a message is abandoned while its packets are lost": func(r *stallRig) {
			r.path.mtu.Store(1000)
			w, err := r.sender.OpenUni(r.Context())
			if err != nil {
				r.Fatal(err)
			}
			if _, err := w.Write(make([]byte, 4000)); err != nil {
				r.Fatal(err)
			}
			time.Sleep(time.Second)
			w.Reset(transport.CodeCanceled)
			r.path.mtu.Store(0)
			time.Sleep(2 * DefaultIdleTimeout)
			r.wantArrived(0)
		},
	} {
		t.Run(name, func(t *testing.T) { onBothSides(t, Config{}, scenario) })
	}
}

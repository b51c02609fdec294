package quictransport

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/weida/transport"
)

// After the network is cut, a side that sends data or keep-alives notices within two seconds, and
// keeps the link.
func TestSilentPeerIsNoticed(t *testing.T) {
	for name, busy := range map[string]func(dialled, accepted transport.Link) transport.Link{
		"an idle link, at the dialling side":       func(_, _ transport.Link) transport.Link { return nil },
		"a link that sends, at the dialling side":  func(dialled, _ transport.Link) transport.Link { return dialled },
		"a link that sends, at the accepting side": func(_, accepted transport.Link) transport.Link { return accepted },
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, simnet.Conditions{Delay: time.Millisecond}, ListenConfig{}, Config{},
				func(t *testing.T, n *simnet.Network, r *rig) {
					dialled, accepted := r.pair(t)
					time.Sleep(time.Minute) // fake time
					n.Set(simnet.Conditions{Cut: true})
					cut := time.Now()
					watched := dialled
					if sender := busy(dialled, accepted); sender != nil {
						watched = sender
						w, err := sender.OpenUni(t.Context())
						if err != nil {
							t.Fatal(err)
						}
						if _, err := w.Write([]byte("x")); err != nil {
							t.Fatal(err)
						}
					}
					_, changed := watched.(transport.Watched).Silent()
					<-changed
					if took := time.Since(cut); took > 2*time.Second {
						t.Errorf("it took %v, want at most 2s", took)
					}
					time.Sleep(10 * time.Second)
					silent, changed := watched.(transport.Watched).Silent()
					if !silent || watched.Err() != nil {
						t.Fatalf("silent: %t, error: %v; want a silent link", silent, watched.Err())
					}
					n.Set(simnet.Conditions{Delay: time.Millisecond})
					<-changed
					n.Set(simnet.Conditions{Cut: true})
					<-watched.Done()
					wantCause(t, "the link", watched.Err(), transport.CauseIdleTimeout)
				})
		})
	}
}

// Links survive on slow and lossy networks.
func TestSlowPeerIsNotSilent(t *testing.T) {
	for name, c := range map[string]simnet.Conditions{
		"far away":      {Delay: 700 * time.Millisecond},
		"lossy":         {Delay: 50 * time.Millisecond, Loss: 0.03},
		"far and lossy": {Delay: 300 * time.Millisecond, Loss: 0.03},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, c, ListenConfig{}, Config{}, func(t *testing.T, _ *simnet.Network, r *rig) {
				dialled, accepted := r.pair(t)
				time.Sleep(10 * time.Minute) // fake time
				if dialled.Err() != nil || accepted.Err() != nil {
					t.Errorf("after ten minutes: got %v and %v, want a link", dialled.Err(), accepted.Err())
				}
			})
		})
	}
}

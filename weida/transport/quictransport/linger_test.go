package quictransport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/weida/transport"
)

// send sends the given number of one-way streams and waits for their receipts, if enabled.
func send(t *testing.T, l transport.Link, streams int) {
	t.Helper()
	for range streams {
		w, err := l.OpenUni(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		receipt, err := w.Receipt()
		if err != nil && !errors.Is(err, transport.ErrNoReceipt) {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if err := w.CloseWrite(); err != nil {
			t.Fatal(err)
		}
		if receipt == nil {
			continue
		}
		if err := receipt.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// receive reads the given number of one-way streams to EOF.
func receive(ctx context.Context, l transport.Link, streams int) error {
	for i := range streams {
		r, err := l.AcceptUni(ctx)
		if err == nil {
			_, err = io.ReadAll(r)
		}
		if err != nil {
			return fmt.Errorf("stream %d of %d: %w", i, streams, err)
		}
	}
	return nil
}

// A peer that is slow to read still gets everything that was sent before the link was closed.
func TestLingerLetsThePeerRead(t *testing.T) {
	simulated(t, simnet.Conditions{Delay: time.Millisecond}, ListenConfig{}, Config{},
		func(t *testing.T, _ *simnet.Network, r *rig) {
			dialled, accepted := r.pair(t)
			send(t, dialled, 10)
			read := make(chan error)
			go func() {
				err := receive(t.Context(), accepted, 1)
				time.Sleep(lingerTimeout / 2) // fake time
				if err == nil {
					err = receive(t.Context(), accepted, 9)
				}
				read <- err
			}()
			dialled.(transport.Lingering).Linger(t.Context())
			dialled.Close(transport.CodeNoError, "")
			if err := <-read; err != nil {
				t.Errorf("got %v, want all that was sent", err)
			}
		})
}

// Without receipts, a peer that reads promptly still gets everything.
func TestLingerWithoutReceipts(t *testing.T) {
	simulated(t, simnet.Conditions{Delay: 10 * time.Millisecond}, ListenConfig{}, Config{NoReceipts: true},
		func(t *testing.T, _ *simnet.Network, r *rig) {
			dialled, accepted := r.pair(t)
			read := make(chan error)
			go func() { read <- receive(t.Context(), accepted, 10) }()
			send(t, dialled, 10)
			dialled.(transport.Lingering).Linger(t.Context())
			dialled.Close(transport.CodeNoError, "")
			if err := <-read; err != nil {
				t.Errorf("got %v, want all that was sent", err)
			}
		})
}

// Linger ignores open streams and waits at most lingerTimeout.
func TestLingerIsBounded(t *testing.T) {
	tests := map[string]struct {
		prepare func(t *testing.T, dialled, accepted transport.Link)
		want    time.Duration
	}{
		"nothing was sent": {func(*testing.T, transport.Link, transport.Link) {}, 0},
		"everything was read": {func(t *testing.T, dialled, accepted transport.Link) {
			send(t, dialled, 3)
			if err := receive(t.Context(), accepted, 3); err != nil {
				t.Fatal(err)
			}
		}, 0},
		"a stream has not ended": {func(t *testing.T, dialled, _ transport.Link) {
			w, err := dialled.OpenUni(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if _, err := w.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
		}, 0},
		"the peer has read nothing": {func(t *testing.T, dialled, _ transport.Link) {
			send(t, dialled, 3)
		}, lingerTimeout},
		"the peer has stopped reading": {func(t *testing.T, dialled, accepted transport.Link) {
			send(t, dialled, 3)
			if err := receive(t.Context(), accepted, 1); err != nil {
				t.Fatal(err)
			}
		}, lingerTimeout},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			simulated(t, simnet.Conditions{Delay: time.Millisecond}, ListenConfig{}, Config{},
				func(t *testing.T, _ *simnet.Network, r *rig) {
					dialled, accepted := r.pair(t)
					tt.prepare(t, dialled, accepted)
					time.Sleep(10 * time.Millisecond) // fake time; lets the peer's packets arrive
					begin := time.Now()
					dialled.(transport.Lingering).Linger(t.Context())
					if took := time.Since(begin); took != tt.want {
						t.Errorf("it took %v, want %v", took, tt.want)
					}
				})
		})
	}
}

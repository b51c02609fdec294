package localtransport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/weida/transport"
)

// Connections that never send their first byte are limited in number and time out.
func TestSilentConnectionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, l := listenMemory(t, Config{MaxParked: -1})
		for range maxUnbound {
			nc, err := d.connect(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
		}
		synctest.Wait()
		_, extra := newMemoryConns(d.id)
		select {
		case d.arrived <- extra:
			t.Errorf("more than %d silent connections were accepted", maxUnbound)
		default:
		}
		begun := time.Now()
		link, err := dial(t.Context(), d.connect, Config{MaxParked: -1})
		if err != nil {
			t.Fatalf("after the silent ones: %v", err)
		}
		defer link.Close(0, "")
		if took := time.Since(begun); took != handshakeTimeout { // fake time
			t.Errorf("the dial succeeded after %v, want %v", took, handshakeTimeout)
		}
		if _, err := l.Accept(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}

// Streams and parked connections beyond a link's limits are closed.
func TestConnectionsPerLinkAreBounded(t *testing.T) {
	for _, tt := range []struct {
		name  string
		kind  byte
		limit int
	}{
		{"streams", openTransfer, 2 * 4},
		{"parked", openReverse, 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, l := listenMemory(t, Config{MaxStreams: 4, MaxParked: 3})
				dialled, err := dial(t.Context(), d.connect, Config{MaxParked: -1})
				if err != nil {
					t.Fatal(err)
				}
				defer dialled.Close(0, "")
				if _, err := l.Accept(t.Context()); err != nil {
					t.Fatal(err)
				}
				var all []conn
				for range tt.limit + 5 {
					nc, err := dialled.(*socketLink).dial(t.Context(), tt.kind)
					if err != nil {
						t.Fatal(err)
					}
					defer nc.Close()
					all = append(all, nc)
				}
				synctest.Wait()
				open := 0
				for _, nc := range all {
					if !nc.closed() {
						open++
					}
				}
				if open != tt.limit {
					t.Errorf("%d of %d connections were kept, want %d", open, len(all), tt.limit)
				}
			})
		})
	}
}

// A connection is closed unless it presents the token of a live link of the same user.
func TestForeignTokensAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, l := listenMemory(t, Config{})
		link, err := dial(t.Context(), d.connect, Config{MaxParked: -1})
		if err != nil {
			t.Fatal(err)
		}
		defer link.Close(0, "")
		if _, err := l.Accept(t.Context()); err != nil {
			t.Fatal(err)
		}
		token := link.(*socketLink).token
		other := d
		other.id = transport.Identity{Kind: transport.IdentityWindows, SID: "S-1-5-21-8", PID: 7}
		for name, tt := range map[string]struct {
			ln   memoryListener
			head []byte
			open bool
		}{
			"own token":    {d, append([]byte{openTransfer}, token[:]...), true},
			"another user": {other, append([]byte{openTransfer}, token[:]...), false},
			"zero bytes":   {d, make([]byte, 1+tokenBytes), false},
			"unknown type": {d, append([]byte{0x7f}, token[:]...), false},
		} {
			nc, err := tt.ln.connect(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			if _, err := nc.Write(tt.head); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if nc.closed() == tt.open {
				t.Errorf("%s: closed is %t", name, !tt.open)
			}
		}
	})
}

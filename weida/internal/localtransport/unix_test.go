//go:build linux || darwin

package localtransport

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/transporttest"
	"github.com/weir-agent/weir/weida/transport"
)

func listenUnix(t *testing.T, conf Config) (*socketListener, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "s")
	l, err := ListenUnix(path, conf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l.(*socketListener), path
}

func pairUnix(t *testing.T, l *socketListener, path string, conf Config) (dialled, accepted *socketLink) {
	t.Helper()
	d, err := DialUnix(t.Context(), path, conf)
	if err != nil {
		t.Fatal(err)
	}
	a, err := l.Accept(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close(0, "") })
	return d.(*socketLink), a.(*socketLink)
}

func TestSuiteOverUnix(t *testing.T) {
	l, path := listenUnix(t, Config{})
	transporttest.Run(t, transporttest.Harness{
		Pair: func(t *testing.T) (dialled, accepted transport.Link) {
			d, a := pairUnix(t, l, path, Config{})
			return withKinds(d), withKinds(a)
		},
		Window: 64 << 10, Local: true, Socket: true,
	})
}

func TestPeerCredentialsOverUnix(t *testing.T) {
	l, path := listenUnix(t, Config{})
	dialled, accepted := pairUnix(t, l, path, Config{})
	want := transport.Identity{
		Kind: transport.IdentityLocal, UID: uint32(os.Geteuid()), GID: uint32(os.Getegid()),
		PID: int32(os.Getpid()),
	}
	for _, link := range []transport.Link{dialled, accepted} {
		if got := link.Info().Peer; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	info, err := os.Lstat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v, want mode 0600", info.Mode(), err)
	}
}

// A connection that does not belong to a live link is closed and never dispatched.
func TestUnboundConnectionsAreClosed(t *testing.T) {
	l, path := listenUnix(t, Config{})
	past, _ := pairUnix(t, l, path, Config{})
	past.Close(0, "")
	if err := l.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	dialled, accepted := pairUnix(t, l, path, Config{})
	_, foreign := pairUnix(t, l, path, Config{})
	l.mu.Lock()
	foreign.info.Peer.PID++ // as if another process had dialled the link
	l.mu.Unlock()
	stranger := append([]byte{openTransfer}, make([]byte, tokenBytes)...)
	for name, head := range map[string][]byte{
		"an unknown token":                   stranger,
		"the token of a link that has ended": append([]byte{openTransfer}, past.token[:]...),
		"the token of another process":       append([]byte{openTransfer}, foreign.token[:]...),
		"an unknown kind":                    append([]byte{9}, dialled.token[:]...),
	} {
		nc, err := net.Dial("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := nc.Write(head); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if n, err := nc.Read(make([]byte, 1)); n != 0 || err == nil {
			t.Errorf("%s: it was not closed: %d, %v", name, n, err)
		}
		_ = nc.Close()
	}
	if len(accepted.streams) != 0 || len(foreign.streams) != 0 {
		t.Error("an unbound connection was dispatched")
	}
}

// Both Reset and Stop wake a blocked writer.
func TestResetAndStopWakeWriterOverUnix(t *testing.T) {
	const code = 0x52
	for name, tt := range map[string]struct {
		end  func(w transport.SendStream, r transport.ReceiveStream)
		want error
	}{
		"reset": {func(w transport.SendStream, _ transport.ReceiveStream) { w.Reset(code) }, transport.ErrAbandoned},
		"stop": {
			func(_ transport.SendStream, r transport.ReceiveStream) { r.Stop(code) },
			&transport.StopError{Code: transport.CodeCanceled},
		},
	} {
		t.Run(name, func(t *testing.T) {
			l, path := listenUnix(t, Config{})
			dialled, accepted := pairUnix(t, l, path, Config{})
			w, _, err := dialled.OpenBi(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			written := make(chan error, 1)
			go func() {
				_, err := w.Write(make([]byte, 16<<20)) // more than the socket buffer holds
				written <- err
			}()
			_, r, err := accepted.AcceptBi(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(r, make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			tt.end(w, r)
			if err := <-written; err == nil || err.Error() != tt.want.Error() {
				t.Errorf("got %v, want %v", err, tt.want)
			}
		})
	}
}

// Once the listener is gone, the dialling side cannot open streams, and trying closes the link.
func TestFailedDialClosesLink(t *testing.T) {
	l, path := listenUnix(t, Config{MaxParked: -1})
	dialled, _ := pairUnix(t, l, path, Config{MaxParked: -1})
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	_, _, err := dialled.OpenBi(t.Context())
	closed, ok := errors.AsType[*transport.CloseError](err)
	if !ok || closed.Cause != transport.CauseTransport {
		t.Errorf("got %v", err)
	}
	select {
	case <-dialled.Done():
	default:
		t.Error("the link has not ended")
	}
}

// If the peer reads the end chunk and closes before CloseWrite returns, the receipt still succeeds.
func TestFastReaderIsNotARefusal(t *testing.T) {
	l, path := listenUnix(t, Config{})
	dialled, accepted := pairUnix(t, l, path, Config{})
	w, err := dialled.OpenUni(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	receipt, err := w.Receipt()
	if err != nil {
		t.Fatal(err)
	}
	// Run CloseWrite step by step, with the peer reading and closing in the middle.
	s := w.(socketSend)
	s.writeMu.Lock()
	if _, err := s.nc.tryWrite([]byte{chunkEnd}); err != nil {
		t.Fatal(err)
	}
	pw, r, err := accepted.AcceptBi(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	pw.(transport.Kindless).OneWay()
	if got, err := io.ReadAll(r); len(got) > 0 || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	for range 10000 {
		runtime.Gosched() // let watchOneWay see the close
	}
	s.finish()
	s.writeMu.Unlock()
	if err := receipt.Wait(t.Context()); err != nil {
		t.Error(err)
	}
}

// The token is not enough: a connection's credentials must match its link's.
func TestCredentialsMustMatch(t *testing.T) {
	link := transport.Identity{Kind: transport.IdentityLocal, UID: 7, GID: 8, PID: 9}
	for _, tt := range []struct {
		name  string
		other transport.Identity
		want  bool
	}{
		{"the same", transport.Identity{Kind: transport.IdentityLocal, UID: 7, GID: 8, PID: 9}, true},
		{"another user", transport.Identity{Kind: transport.IdentityLocal, UID: 0, GID: 8, PID: 9}, false},
		{"another process", transport.Identity{Kind: transport.IdentityLocal, UID: 7, GID: 8, PID: 10}, false},
	} {
		if got := samePeer(link, tt.other); got != tt.want {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}

// Each used parked connection is replaced. An open blocks while none is parked.
func TestParkedConnectionsAreReplaced(t *testing.T) {
	conf := Config{MaxParked: 2}
	l, path := listenUnix(t, conf)
	dialled, accepted := pairUnix(t, l, path, conf)
	for i := range 20 {
		w, err := accepted.OpenUni(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte{byte(i)}); err != nil {
			t.Fatal(err)
		}
		if err := w.CloseWrite(); err != nil {
			t.Fatal(err)
		}
		pw, r, err := dialled.AcceptBi(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		pw.(transport.Kindless).OneWay()
		if got, err := io.ReadAll(r); err != nil || len(got) != 1 || got[0] != byte(i) {
			t.Fatalf("got %v, %v", got, err)
		}
	}
	_, none := pairUnix(t, l, path, Config{MaxParked: -1})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := none.OpenUni(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("without a parked connection: %v", err)
	}
}

// A truncated stream or an invalid chunk never reads as a clean EOF.
func TestBrokenChunks(t *testing.T) {
	tests := []struct {
		name, chunks string
		want         string // substring of the read error
		ends         bool   // whether the link closes
	}{
		{"whole", "\x00\x02\x00\x00\x00hi\x01", "", false},
		{"without an end", "\x00\x02\x00\x00\x00hi", "CANCELED", false},
		{"within a payload", "\x00\x03\x00\x00\x00hi", "CANCELED", false},
		{"within a head", "\x00\x02\x00\x00\x00hi\x00\x01", "CANCELED", false},
		{"with a code", "\x00\x02\x00\x00\x00hi\x02\x07\x00\x00\x00\x00\x00\x00\x00", "REJECTED", false},
		{"an unknown kind", "\x00\x02\x00\x00\x00hi\x03", "PROTOCOL_VIOLATION", true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			l, path := listenUnix(t, Config{})
			dialled, accepted := pairUnix(t, l, path, Config{})
			nc, err := dialled.dial(t.Context(), openTransfer)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := nc.Write([]byte(tt.chunks)); err != nil {
				t.Fatal(err)
			}
			if err := nc.CloseWrite(); err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			_, r, err := accepted.AcceptBi(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(r)
			if string(got) != "hi" {
				t.Errorf("got %q", got)
			}
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
			if ended := accepted.Err() != nil; ended != tt.ends {
				t.Errorf("the link ended: %v, want %v", ended, tt.ends)
			}
		})
	}
}

func TestSocketPaths(t *testing.T) {
	for _, path := range []string{"", "@abstract", "a\x00b", strings.Repeat("x", 108)} {
		if _, err := ListenUnix(path, Config{}); !errors.Is(err, ErrSocketPath) {
			t.Errorf("ListenUnix %q: %v", path, err)
		}
		if _, err := DialUnix(t.Context(), path, Config{}); !errors.Is(err, ErrSocketPath) {
			t.Errorf("DialUnix %q: %v", path, err)
		}
	}
}

// A parked connection that is closed unused is replaced. OpenParked times out if none is parked.
func TestDeadParkedConnectionsAreReplaced(t *testing.T) {
	conf := Config{MaxParked: 2}
	l, path := listenUnix(t, conf)
	_, accepted := pairUnix(t, l, path, conf)
	for range 4 {
		_ = (<-accepted.parked).Close() // the channel fills again only if another is parked
	}
	w, err := accepted.OpenParked(t.Context(), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	if err := w.CloseWrite(); err != nil {
		t.Error(err)
	}
	_, none := pairUnix(t, l, path, Config{MaxParked: -1})
	if _, err := none.OpenParked(t.Context(), time.Nanosecond); !errors.Is(err, transport.ErrNoParked) {
		t.Errorf("got %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := none.OpenParked(ctx, time.Minute); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	none.Close(0, "")
	if _, err := none.OpenParked(t.Context(), time.Minute); !errors.Is(err, none.Err()) {
		t.Errorf("got %v", err)
	}
}

// At the stream limit, an open blocks until both sides are done with a stream. A peer that ignores
// the limit has its excess connections closed.
func TestOpenWaitsForTheBudgetOverUnix(t *testing.T) {
	conf := Config{MaxStreams: 2, MaxParked: -1}
	l, path := listenUnix(t, conf)
	dialled, accepted := pairUnix(t, l, path, conf)
	var open []transport.SendStream
	for range 2 {
		w, err := dialled.OpenUni(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := w.CloseWrite(); err != nil { // not enough to release the slot
			t.Fatal(err)
		}
		open = append(open, w)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := dialled.OpenUni(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("beyond the bound: %v", err)
	}
	retired := open[0].(transport.Retiring).Retired()
	w, r, err := accepted.AcceptBi(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	w.(transport.Kindless).OneWay()
	if _, err := io.ReadAll(r); err != nil {
		t.Fatal(err)
	}
	third, err := dialled.OpenUni(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	third.Reset(transport.CodeCanceled)
	// One of the first two streams is now retired. The other and the third arrive in any order.
	for range 2 {
		w, r, err = accepted.AcceptBi(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		w.(transport.Kindless).OneWay()
		_, err := io.ReadAll(r)
		if _, reset := errors.AsType[*transport.ResetError](err); err != nil && !reset {
			t.Fatal(err)
		}
	}
	<-retired
	<-open[1].(transport.Retiring).Retired()

	// Bypass the dialling side's limit.
	closed := false
	for range 2*conf.MaxStreams + 1 {
		nc, err := dialled.dial(t.Context(), openTransfer)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		if err := nc.SetReadDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		_, err = nc.Read(make([]byte, 1))
		closed = closed || errors.Is(err, io.EOF)
	}
	if !closed {
		t.Error("no connection beyond the limit was closed")
	}
}

// TestHalfCloseEndsOneDirection plays a peer that half-closes each connection when it is done
// sending: the control connection after its HELLO, and every other after its request.
func TestHalfCloseEndsOneDirection(t *testing.T) {
	l, path := listenUnix(t, Config{})
	control, err := connectUnix(path)(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer control.Close()
	token := make([]byte, tokenBytes)
	if _, err := control.Write([]byte{openControl}); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(control, token); err != nil {
		t.Fatal(err)
	}
	if err := control.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	link, err := l.Accept(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer link.Close(transport.CodeNoError, "")
	// Read all requests before replying, to give the link time to mistake a half-close for a close.
	var requests []conn
	var replies []transport.SendStream
	for range 50 {
		request, err := connectUnix(path)(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer request.Close()
		if _, err := request.Write(append(append([]byte{openTransfer}, token...), chunkEnd)); err != nil {
			t.Fatal(err)
		}
		if err := request.CloseWrite(); err != nil {
			t.Fatal(err)
		}
		w, r, err := link.AcceptBi(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
		requests, replies = append(requests, request), append(replies, w)
	}
	for i, w := range replies {
		if _, err := w.Write([]byte("reply")); err != nil {
			t.Fatal(err)
		}
		if err := w.CloseWrite(); err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(requests[i])
		if want := "\x00\x05\x00\x00\x00reply\x01"; err != nil || string(got) != want {
			t.Fatalf("got %q, %v, want %q", got, err, want)
		}
	}
}

// A link can be closed while its HELLO is being written, for example if the peer's HELLO is invalid.
func TestCloseCodeFollowsWriteInProgress(t *testing.T) {
	l, path := listenUnix(t, Config{})
	dialled, accepted := pairUnix(t, l, path, Config{})
	accepted.writeMu.Lock()
	go accepted.Close(transport.CodeProtocolViolation, "")
	for accepted.Err() == nil {
		runtime.Gosched()
	}
	accepted.writeMu.Unlock()
	<-dialled.Done()
	if e, ok := errors.AsType[*transport.CloseError](dialled.Err()); !ok || e.Code != transport.CodeProtocolViolation {
		t.Errorf("got %v, want closed by the peer with PROTOCOL_VIOLATION", dialled.Err())
	}
}

// Closing the listener interrupts handshakes, but not one that has just completed.
func TestListenerCloseKeepsNewLinksOpen(t *testing.T) {
	for range 200 {
		l, path := listenUnix(t, Config{MaxParked: -1})
		dialled, accepted := pairUnix(t, l, path, Config{MaxParked: -1})
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		dialled.Close(transport.CodeShutdown, "")
		<-accepted.Done()
		if e, ok := errors.AsType[*transport.CloseError](accepted.Err()); !ok || e.Code != transport.CodeShutdown {
			t.Fatalf("got %v, want the link to stay open until the peer's SHUTDOWN", accepted.Err())
		}
	}
}

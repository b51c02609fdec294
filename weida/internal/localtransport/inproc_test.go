package localtransport

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"github.com/weir-agent/weir/internal/test/transporttest"
	"github.com/weir-agent/weir/weida/transport"
)

func TestMain(m *testing.M) {
	// On Windows, this goroutine starts with the first pipe and never exits.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/Microsoft/go-winio.ioCompletionProcessor"))
}

func listen(t *testing.T, b *Buses, conf Config) *Listener {
	t.Helper()
	l, err := b.Listen("bus", conf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func pair(t *testing.T, b *Buses, l *Listener) (dialled, accepted transport.Link) {
	t.Helper()
	dialled, err := b.Dial(t.Context(), "bus")
	if err != nil {
		t.Fatal(err)
	}
	if accepted, err = l.Accept(t.Context()); err != nil {
		t.Fatal(err)
	}
	return dialled, accepted
}

func TestSuite(t *testing.T) {
	var b Buses
	l := listen(t, &b, Config{Window: 256 << 10})
	transporttest.Run(t, transporttest.Harness{
		Pair:   func(t *testing.T) (dialled, accepted transport.Link) { return pair(t, &b, l) },
		Window: 64 << 10, Local: true,
	})
}

// A write blocks when the window is full and resumes when the reader catches up.
func TestWriterWaitsForTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Buses
		l := listen(t, &b, Config{Window: 1000})
		dialled, accepted := pair(t, &b, l)
		w, err := dialled.OpenUni(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() {
			_, err := w.Write(make([]byte, 1500))
			done <- err
		}()
		synctest.Wait()
		select {
		case err := <-done:
			t.Fatalf("1500 bytes went into a window of 1000: %v", err)
		default:
		}
		r, err := accepted.AcceptUni(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if n, err := r.Read(make([]byte, 600)); n != 600 || err != nil {
			t.Fatalf("read %d, %v", n, err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
		dialled.Close(0, "")
	})
}

// At the stream limit, an open blocks until both sides are done with another stream.
func TestOpenWaitsForTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Buses
		l := listen(t, &b, Config{MaxStreams: 1})
		dialled, accepted := pair(t, &b, l)
		w, _, err := dialled.OpenBi(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		opened := make(chan error, 1)
		go func() {
			_, err := dialled.OpenUni(t.Context())
			opened <- err
		}()
		if err := w.CloseWrite(); err != nil {
			t.Fatal(err)
		}
		pw, pr, err := accepted.AcceptBi(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := pr.Read(make([]byte, 1)); err == nil {
			t.Error("read a byte from an empty stream")
		}
		synctest.Wait()
		select {
		case err := <-opened:
			t.Fatalf("OpenUni returned while the reply half was still open: %v", err)
		default:
		}
		pw.Reset(7)
		if err := <-opened; err != nil {
			t.Error(err)
		}
		dialled.Close(0, "")
	})
}

func TestNames(t *testing.T) {
	var b Buses
	l := listen(t, &b, Config{})
	if _, err := b.Listen("bus", Config{}); !errors.Is(err, ErrBusTaken) {
		t.Errorf("a second listener: %v", err)
	}
	for _, name := range []string{"", strings.Repeat("x", MaxBusBytes+1), "a\nb", "a\x7f"} {
		if _, err := b.Listen(name, Config{}); !errors.Is(err, ErrBusName) {
			t.Errorf("Listen %q: %v", name, err)
		}
	}
	if _, err := b.Dial(t.Context(), "elsewhere"); !errors.Is(err, ErrNoBus) {
		t.Errorf("Dial: %v", err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Dial(t.Context(), "bus"); !errors.Is(err, ErrNoBus) {
		t.Errorf("Dial after Close: %v", err)
	}
	if _, err := l.Accept(t.Context()); !errors.Is(err, transport.ErrListenerClosed) {
		t.Errorf("Accept: %v", err)
	}
	again, err := b.Listen("bus", Config{})
	if err != nil {
		t.Errorf("the name is not free again: %v", err)
	}
	_ = again.Close()
}

// Wait returns once all links are closed, and closes them itself if its context is canceled.
func TestWaitClosesRemainingLinks(t *testing.T) {
	var b Buses
	l := listen(t, &b, Config{})
	first, _ := pair(t, &b, l)
	first.Close(0, "")
	if err := l.Wait(t.Context()); err != nil {
		t.Error(err)
	}
	dialled, accepted := pair(t, &b, l)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := l.Wait(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Wait: %v", err)
	}
	<-dialled.Done()
	<-accepted.Done()
}

// A reset stream frees its slot while it is still in the peer's accept queue, which can fill up.
func TestCloseUnblocksAStreamThatThePeerDoesNotAccept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Buses
		dialled, _ := pair(t, &b, listen(t, &b, Config{MaxStreams: 2}))
		go func() { // synctest fails if this never returns
			for w, err := dialled.OpenUni(t.Context()); err == nil; w, err = dialled.OpenUni(t.Context()) {
				w.Reset(transport.CodeCanceled)
			}
		}()
		synctest.Wait()
		dialled.Close(0, "")
	})
}

package localtransport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/windows"

	"github.com/weir-agent/weir/internal/test/transporttest"
	"github.com/weir-agent/weir/weida/transport"
)

func listenPipe(t *testing.T) (transport.Listener, string) {
	t.Helper()
	name := fmt.Sprintf("weida-test-%d-%s", os.Getpid(), t.Name())
	l, err := ListenPipe(name, Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	transporttest.TouchPipe(name)
	return l, name
}

func pairPipe(t *testing.T, l transport.Listener, name string) (dialled, accepted transport.Link) {
	t.Helper()
	dialled, err := DialPipe(t.Context(), name, Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialled.Close(0, "") })
	if accepted, err = l.Accept(t.Context()); err != nil {
		t.Fatal(err)
	}
	return dialled, accepted
}

func TestSuiteOverPipes(t *testing.T) {
	l, name := listenPipe(t)
	transporttest.Run(t, transporttest.Harness{
		Pair: func(t *testing.T) (dialled, accepted transport.Link) {
			d, a := pairPipe(t, l, name)
			return withKinds(d), withKinds(a)
		},
		Window: pipeBufferBytes / 2, Local: true, Socket: true, NoHalfClose: true,
	})
}

func TestPeerCredentialsOverPipes(t *testing.T) {
	l, name := listenPipe(t)
	dialled, accepted := pairPipe(t, l, name)
	user, err := currentUser()
	if err != nil {
		t.Fatal(err)
	}
	want := transport.Identity{Kind: transport.IdentityWindows, SID: user.String(), PID: int32(os.Getpid())}
	for _, link := range []transport.Link{dialled, accepted} {
		if got := link.Info().Peer; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestOneListenerForEachPipe(t *testing.T) {
	first, name := listenPipe(t)
	if l, err := ListenPipe(name, Config{}); !errors.Is(err, ErrPipeInUse) {
		t.Errorf("got %v, %v, want ErrPipeInUse", l, err)
	}
	pairPipe(t, first, name) // the first listener still works
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	first.Wait(canceledContext(t))
	again, err := ListenPipe(name, Config{})
	if err != nil {
		t.Fatalf("ListenPipe after Close: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Error(err)
	}
}

func canceledContext(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

// A pipe's ACL has a single entry, for the listening user.
func TestOnlyThisUserOpensPipes(t *testing.T) {
	l, name := listenPipe(t)
	dialled, _ := pairPipe(t, l, name)
	user, err := currentUser()
	if err != nil {
		t.Fatal(err)
	}
	var list string
	control := dialled.(*socketLink).control.(*pipeConn)
	if err := control.withHandle(func(h windows.Handle) error {
		sd, err := windows.GetSecurityInfo(h, windows.SE_KERNEL_OBJECT, windows.DACL_SECURITY_INFORMATION)
		if err == nil {
			list = sd.String()
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if strings.Count(list, "(") != 1 || !strings.Contains(list, "(A;;") ||
		!strings.HasSuffix(list, ";;;"+user.String()+")") {
		t.Errorf("got %s, want one entry that allows %v", list, user)
	}
}

// closed detects a close even while unread data remains.
func TestClosedPipeWithUnreadData(t *testing.T) {
	l, name := listenPipe(t)
	dialled, accepted := pairPipe(t, l, name)
	near, far := dialled.(*socketLink).control, accepted.(*socketLink).control
	nc, err := dialled.(*socketLink).dial(t.Context(), openTransfer)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if near.closed() || far.closed() || nc.closed() {
		t.Fatal("an open pipe is reported as closed")
	}
	if _, err := nc.Write(resetChunk(7)); err != nil {
		t.Fatal(err)
	}
	_, r, err := accepted.AcceptBi(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Close(); err != nil {
		t.Fatal(err)
	}
	other := r.(socketReceive).nc
	if _, err := other.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if !other.closed() {
		t.Error("a pipe closed by the peer is reported as open")
	}
}

// tryWrite succeeds while the buffer has space, and a write that would block leaves nothing behind.
func TestTryWriteFailsOnlyOnFullPipe(t *testing.T) {
	l, name := listenPipe(t)
	dialled, accepted := pairPipe(t, l, name)
	nc, err := dialled.(*socketLink).dial(t.Context(), openTransfer)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	_, r, err := accepted.AcceptBi(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	written := 0
	for n := 0; err == nil && written <= 4*pipeBufferBytes; written += n {
		n, err = nc.tryWrite(make([]byte, 16))
	}
	if !errors.Is(err, errWouldBlock) || written < pipeBufferBytes {
		t.Fatalf("got %v after %d bytes, want errWouldBlock after at least %d", err, written, pipeBufferBytes)
	}
	nc.Close()
	if got, err := io.ReadAll(r.(socketReceive).nc); len(got) != written {
		t.Errorf("the peer read %d bytes (%v), want %d", len(got), err, written)
	}
}

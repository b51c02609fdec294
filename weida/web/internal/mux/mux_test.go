package mux

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/weir-agent/weir/weida/transport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var testConfig = Config{
	MaxUniStreams: 100, MaxBidiStreams: 100, StreamWindow: 64 << 10, LinkWindow: 256 << 10,
	KeepAlive: 300 * time.Millisecond, SilenceTimeout: 5 * time.Second, IdleTimeout: 30 * time.Second,
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func anybody(string) (transport.Identity, error) { return transport.Identity{}, nil }

func stopAtEnd(t testing.TB, l *Link) *Link {
	t.Cleanup(func() {
		l.Close(0, "")
		l.WaitTasks()
	})
	return l
}

// pair links the two ends of a pipe.
func pair(t testing.TB, near, far io.ReadWriteCloser, c Config) (dialled, accepted *Link) {
	var wg sync.WaitGroup
	wg.Go(func() { accepted = stopAtEnd(t, must(Accept(far, c, transport.Info{}, anybody))) })
	dialled = stopAtEnd(t, must(Dial(near, c, transport.Info{}, "")))
	wg.Wait()
	return dialled, accepted
}

// raw returns an accepted link and the other end of its pipe, which has sent OPEN and read the answer.
func raw(t testing.TB, c Config) (*Link, net.Conn, *bufio.Reader) {
	near, far := net.Pipe()
	go near.Write(withBytes(frameOpen, 1<<20, "").appendTo(nil))
	l := stopAtEnd(t, must(Accept(far, c, transport.Info{}, anybody)))
	t.Cleanup(func() { near.Close() })
	in := bufio.NewReader(near)
	must(readFrame(in))
	return l, near, in
}

type vectors struct {
	Frames []struct {
		Name, Hex, Verdict, Bytes, Reencoded string
		Type                                 frameType
		A, B                                 uint64 `json:",string"`
	}
	Violations []struct {
		Name   string
		Frames []string
	}
}

func load(t testing.TB) (v vectors) {
	err := json.Unmarshal(must(os.ReadFile("../../../../conformance/vectors/weida_web.json")), &v)
	if err != nil || len(v.Frames) == 0 || len(v.Violations) == 0 {
		t.Fatal("no vectors: ", err)
	}
	return v
}

func TestFrameVectors(t *testing.T) {
	for _, v := range load(t).Frames {
		f, err := readFrame(bufio.NewReader(bytes.NewReader(must(hex.DecodeString(v.Hex)))))
		if verdict := map[bool]string{true: "Violation", false: "Incomplete"}[isViolation(err)]; err != nil {
			if verdict != v.Verdict {
				t.Errorf("%s: %v, want %s", v.Name, err, v.Verdict)
			}
			continue
		}
		if v.Reencoded == "" {
			v.Reencoded = v.Hex
		}
		if v.Verdict != "ok" || f.typ != v.Type || f.a != v.A || f.b != v.B || hex.EncodeToString(f.bytes) != v.Bytes ||
			hex.EncodeToString(f.appendTo(nil)) != v.Reencoded {
			t.Errorf("%s: got %+v", v.Name, f)
		}
	}
}

func TestViolationVectors(t *testing.T) {
	for _, v := range load(t).Violations {
		t.Run(v.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, conn, in := raw(t, Config{
					MaxUniStreams: 2, MaxBidiStreams: 2, StreamWindow: 4, LinkWindow: 6, IdleTimeout: time.Hour,
				})
				for _, text := range v.Frames {
					if synctest.Wait(); l.Err() != nil {
						t.Fatalf("closed early: %v", l.Err())
					}
					must(conn.Write(must(hex.DecodeString(text))))
				}
				f := must(readFrame(in))
				for f.typ != frameClose {
					f = must(readFrame(in))
				}
				if f.a != transport.CodeProtocolViolation {
					t.Errorf("closed with %d: %s", f.a, f.bytes)
				}
			})
		})
	}
}

// Whatever the peer sends, the link does not panic or hang, and buffers no more than its window.
func FuzzPeer(f *testing.F) {
	for _, v := range load(f).Violations {
		var all []byte
		for _, text := range v.Frames {
			all = append(all, must(hex.DecodeString(text))...)
		}
		f.Add(all)
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		c := Config{MaxUniStreams: 4, MaxBidiStreams: 4, StreamWindow: 16, LinkWindow: 32, IdleTimeout: time.Hour}
		l, conn, in := raw(t, c)
		go io.Copy(io.Discard, in)
		go func() {
			for w, r, err := l.AcceptBi(t.Context()); err == nil; w, r, err = l.AcceptBi(t.Context()) {
				_, _ = w.Receipt()
				_, _ = io.CopyN(w, r, 5)
				_ = w.CloseWrite()
				r.Stop(7)
			}
		}()
		for i := range sent {
			_, _ = conn.Write(sent[i : i+1])
			l.mu.Lock()
			if l.err == nil && (l.consumed > l.arrived || len(l.streams) > 8) {
				t.Errorf("%d of %d bytes consumed, %d streams", l.consumed, l.arrived, len(l.streams))
			}
			l.mu.Unlock()
		}
	})
}

// However a stream ends, its slot and its bytes are returned, so that the link never runs dry.
func TestEveryEndReturnsStreamsAndBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testConfig
		c.MaxUniStreams, c.MaxBidiStreams, c.StreamWindow, c.LinkWindow = 2, 2, 4000, 5000
		near, far := net.Pipe()
		a, b := pair(t, near, far, c)
		for i := range 96 {
			reset, stop, bi, receipt := i&1 != 0, i&2 != 0, i&4 != 0, i&8 != 0
			var w transport.SendStream
			var r transport.ReceiveStream
			if bi {
				var reply transport.ReceiveStream
				w, reply, _ = a.OpenBi(t.Context())
				reply.Stop(3)
			} else {
				w = must(a.OpenUni(t.Context()))
			}
			if receipt {
				must(w.Receipt())
			}
			must(w.Write(make([]byte, i*60)))
			if reset {
				w.Reset(3)
			} else if err := w.CloseWrite(); err != nil {
				t.Fatal(err)
			}
			if bi {
				_, r, _ = b.AcceptBi(t.Context())
			} else {
				r = must(b.AcceptUni(t.Context()))
			}
			if stop {
				r.Stop(7)
			} else if n, err := io.Copy(io.Discard, r); (err != nil) != reset || !reset && n != int64(i*60) {
				t.Fatalf("stream %d: %d bytes, %v", i, n, err)
			}
			synctest.Wait()
		}
		for _, l := range []*Link{a, b} {
			l.mu.Lock()
			if len(l.streams) != 0 || l.ownLive != 0 || l.consumed != l.arrived || l.held != 0 || l.err != nil {
				t.Errorf("%d streams and %d bytes are left; %v", len(l.streams), l.arrived-l.consumed, l.err)
			}
			l.mu.Unlock()
		}
	})
}

// Later streams must not take the window that the reader frees for the first.
func TestAReaderThatGoesInOrderIsNotStarved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testConfig
		c.StreamWindow, c.LinkWindow = 1000, 2500
		near, far := net.Pipe()
		a, b := pair(t, near, far, c)
		for range 50 {
			w := must(a.OpenUni(t.Context()))
			must(w.Write(make([]byte, 2000)))
			_ = w.CloseWrite()
		}
		defer time.AfterFunc(time.Minute, b.Abandon).Stop()
		for i := range 50 {
			r := must(b.AcceptUni(t.Context()))
			for n := 0; n < 2000; {
				synctest.Wait()
				m, err := r.Read(make([]byte, 100))
				if n += m; err != nil && n < 2000 {
					t.Fatalf("stream %d is stuck at %d: %v", i, n, err)
				}
			}
		}
	})
}

func TestAPeerThatDoesNotReadCannotMakeStreamsPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, conn, _ := raw(t, testConfig)
		must(conn.Write(frame{typ: frameStreams, a: oneWay, b: 1 << 60}.appendTo(nil)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for n := 0; ; n++ {
			w, err := l.OpenUni(ctx)
			if err != nil {
				return
			}
			if w.Reset(3); n > 2*maxOwnStreams {
				t.Fatal("opening never blocks")
			}
		}
	})
}

// path is one end of a pipe that can be slowed down or stalled.
type path struct {
	net.Conn
	perKiB  time.Duration
	stalled chan chan struct{}
}

func (p *path) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		select {
		case resume := <-p.stalled:
			<-resume
		case <-time.After(p.perKiB):
		}
		var m int
		m, err = p.Conn.Write(b[n:min(len(b), n+1024)])
		n += m
	}
	return n, err
}

func TestAStalledPeerIsSilentUntilItAnswersOrTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		back := &path{Conn: far, perKiB: time.Millisecond, stalled: make(chan chan struct{})}
		a, _ := pair(t, near, back, testConfig)
		time.Sleep(time.Hour)
		if silent, _ := a.Silent(); silent || a.Err() != nil || !a.Ping(t.Context()) {
			t.Fatalf("an idle link: silent %t, %v", silent, a.Err())
		}
		resume := make(chan struct{})
		back.stalled <- resume
		_, changed := a.Silent()
		<-changed
		silent, changed := a.Silent()
		if !silent || a.Ping(t.Context()) {
			t.Fatal("a stalled peer counts as alive")
		}
		resume <- struct{}{}
		<-changed
		back.stalled <- resume
		<-a.Done()
		if e, _ := errors.AsType[*transport.CloseError](a.Err()); e.Cause != transport.CauseIdleTimeout {
			t.Errorf("got %v", e)
		}
		close(resume)
	})
}

// On a slow path, pings wait behind the data for longer than the silence timeout.
func TestASlowUploadIsNotSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testConfig
		c.StreamWindow, c.LinkWindow = 1<<20, 16<<20
		near, far := net.Pipe()
		a, _ := pair(t, &path{Conn: near, perKiB: 200 * time.Millisecond}, far, c)
		_, changed := a.Silent()
		w := must(a.OpenUni(t.Context()))
		receipt := must(w.Receipt())
		must(w.Write(make([]byte, 900<<10)))
		_ = w.CloseWrite()
		select {
		case <-changed:
			t.Error("the peer was taken for silent")
		case <-receipt.Done():
			if _, err := receipt.Settled(); err != nil {
				t.Error(err)
			}
		}
	})
}

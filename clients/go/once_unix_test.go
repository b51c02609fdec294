//go:build unix

package weir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

// lossy relays to d, and cuts each connection after a random number of bytes in either direction.
func lossy(t *testing.T, d *daemon, seed uint64) string {
	rng := rand.New(rand.NewPCG(seed, 0))
	return script(t, func(_ int, nc net.Conn) {
		to, err := net.Dial("unix", d.path)
		if err != nil {
			t.Error(err)
			return
		}
		var wg sync.WaitGroup
		for _, c := range []struct {
			dst, src net.Conn
			n        int64
		}{{to, nc, rng.Int64N(6000)}, {nc, to, rng.Int64N(400)}} {
			wg.Go(func() {
				io.CopyN(c.dst, c.src, c.n)
				nc.Close()
				to.Close()
			})
		}
		wg.Wait()
	})
}

func TestRecordsAreStoredOnceInOrderOverBreakingConnections(t *testing.T) {
	for seed := range uint64(5) {
		d := startDaemon(t, ingest.Config{MaxBatchRecords: 3 + int(seed)*4})
		p := NewProducer(ProducerOptions{
			Path: lossy(t, d, seed), BatchRecords: 10, MinBackoff: time.Microsecond, MaxBackoff: time.Millisecond,
		})
		var y tally
		const n = 1000
		send(t, p, &y, "r", n)
		closeAll(t, p)
		if got := y.states(t, n); got[Acked] != n {
			t.Errorf("seed %d: states %v", seed, got)
		}
		read := d.read(t)
		for i, payload := range read {
			if payload != fmt.Sprint("r ", i) {
				t.Fatalf("seed %d: record %d is %q", seed, i, payload)
			}
		}
		if repeated := d.log.Shards()[0].Stats().RepeatedRecords; len(read) != n || repeated == 0 {
			t.Errorf("seed %d: %d records, %d repeats", seed, len(read), repeated)
		}
	}
}

func TestNamedProducerResumesAndFencesItsPredecessor(t *testing.T) {
	d := startDaemon(t, ingest.Config{})
	resume := func(atLeast, want uint64) *Producer {
		p := NewProducer(ProducerOptions{Path: d.path})
		if last, err := p.Resume(t.Context(), "orders", atLeast); last != want || err != nil {
			t.Fatalf("Resume = %d, %v; want %d", last, err, want)
		}
		return p
	}
	var y, late tally
	first := resume(100, 100)
	send(t, first, &y, "first", 5)
	if err := first.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	second := resume(0, 105)
	send(t, second, &y, "second", 5)
	closeAll(t, second)
	send(t, first, &late, "late", 1)
	if err := first.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if o := late.got["late 0"][0]; o.State != Unknown || !errors.Is(o.Err, ErrFenced) {
		t.Errorf("the fenced producer's record: %+v", o)
	}
	if err := first.Send(t.Context(), []byte("x"), nil); !errors.Is(err, ErrFenced) || MayBeStored(err) {
		t.Errorf("Send = %v", err)
	}
	closeAll(t, first)
	closeAll(t, resume(0, 110))
	if got := d.read(t); len(got) != 10 {
		t.Errorf("the log has %q", got)
	}
}

func TestPushWaitsForADaemonThatIsDown(t *testing.T) {
	d := startDaemon(t, ingest.Config{})
	d.stop()
	t.Setenv("WEIR_SOCKET", d.path)
	c := New(Options{})
	defer c.Close()
	if c.Health(t.Context()) == nil {
		t.Error("a stopped daemon is healthy")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := c.Push(ctx, Durable, []byte("r")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Push = %v, want it to try until its deadline", err)
	}
	pushed := make(chan error)
	go func() { pushed <- c.Push(t.Context(), Durable, []byte("r")) }()
	d.serve(t, ingest.Config{Path: d.path})
	if err := <-pushed; err != nil {
		t.Error(err)
	}
}

func TestLogHandlerWaitsForTheAckFromItsLevel(t *testing.T) {
	d := startDaemon(t, ingest.Config{})
	h := NewLogHandler(LogOptions{Path: d.path, AckLevel: slog.LevelError, AckTimeout: watchdog}, nil)
	defer h.Close(t.Context())
	log := slog.New(h).With("a", 1).WithGroup("g")
	log.Error("first")
	gate := vfstest.NewGate()
	d.disk.Add(vfstest.Fault{Kinds: vfstest.SyncData, Sticky: true, Gate: gate})
	log.Info("does not wait for the disk")
	gate.Release()
	log.Error("waits")
	if got := d.read(t); len(got) != 3 {
		t.Errorf("the log has %q", got)
	}
}

func TestNothingIsStoredBehindARefusalThatStopsTheProducer(t *testing.T) {
	d := startDaemon(t, ingest.Config{MaxPayloadBytes: 100})
	p := NewProducer(ProducerOptions{Path: d.path, StopAtRefusal: true, Linger: time.Hour})
	if p.SendAt(t.Context(), []byte("r"), "1", nil) == nil {
		t.Error("a producer without a name takes a position")
	}
	_, err := p.ResumePosition(t.Context(), "orders")
	if p.SendAt(t.Context(), []byte("r"), strings.Repeat("p", 256), nil) == nil {
		t.Error("it takes a position of 256 bytes")
	}
	for i, payload := range []string{"a", "b", strings.Repeat("x", 200), "c"} {
		err = errors.Join(err, p.SendAt(t.Context(), []byte(payload), fmt.Sprint("row ", i), nil))
	}
	if closed := p.Close(t.Context()); err != nil || StateOf(closed) != Refused {
		t.Errorf("Send = %v, Close = %v", err, closed)
	}
	p = NewProducer(ProducerOptions{Path: d.path})
	defer closeAll(t, p)
	if at, err := p.ResumePosition(t.Context(), "orders"); at != (Standing{Last: 2, Position: "row 1"}) {
		t.Errorf("ResumePosition = %+v, %v", at, err)
	}
}

func TestCloseNamesWhyTheDaemonWasNotReached(t *testing.T) {
	failed := make(chan struct{})
	backsOff := sync.OnceFunc(func() { close(failed) })
	p := NewProducer(ProducerOptions{Path: "/nowhere/s", Jitter: func() float64 { backsOff(); return 0 }})
	ctx, cancel := context.WithCancel(t.Context())
	err := p.Send(ctx, []byte("r"), nil)
	<-failed
	cancel()
	if err := errors.Join(err, p.Close(ctx)); !strings.Contains(fmt.Sprint(err), "no such file") {
		t.Errorf("Close = %v", err)
	}
}

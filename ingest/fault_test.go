package ingest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/test/seedtest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// holdSyncs makes every sync of the active segment wait until the gate is released.
func (r *rig) holdSyncs() *vfstest.Gate {
	p := r.dial()
	p.send(push("opens the segment"))
	p.want("Ack")
	gate := vfstest.NewGate()
	r.disk.Add(vfstest.Fault{Kinds: vfstest.SyncData, Name: "shard_00/seg_00000001-*", Sticky: true, Gate: gate})
	r.t.Cleanup(gate.Release)
	return gate
}

func (r *rig) syncs() uint64 { return r.log.Shards()[0].Stats().Syncs }

// wantSilence checks that p has no reply yet. A health check on a second connection first gives the
// server time to send one.
func (r *rig) wantSilence(p *peer) {
	r.t.Helper()
	r.dial().wantOpen()
	raw, err := p.nc.SyscallConn()
	if err != nil {
		r.t.Fatal(err)
	}
	err = raw.Read(func(fd uintptr) bool {
		if n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT); err != unix.EAGAIN {
			r.t.Errorf("a reply came too early: %d bytes, %v", n, err)
		}
		return true
	})
	if err != nil {
		r.t.Error(err)
	}
}

func TestDurableAckWaitsForTheSync(t *testing.T) {
	for _, f := range [][]byte{
		push("x"), tracked("x"), batchOf("x", "y"),
		frame.Append(nil, frame.Push, 2, []byte("x")),
	} {
		t.Run(frame.Type(f[5]).String(), func(t *testing.T) {
			r := start(t, Config{}, wab.Options{})
			gate := r.holdSyncs()
			p := r.dial()
			p.send(f)
			<-gate.Reached()
			r.wantSilence(p)
			gate.Release()
			if h, _ := p.read(); h.Type != frame.Type(f[5]).Reply() {
				t.Errorf("reply %v", h.Type)
			}
		})
	}
}

// Buffered records of another connection are acked while a sync hangs.
func TestBufferedAckDoesNotWaitForASync(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	gate := r.holdSyncs()
	p := r.dial()
	p.send(push("durable"))
	<-gate.Reached()
	q := r.dial()
	q.send(pushBuffered("buffered"))
	q.want("Ack")
	r.wantSilence(p)
	gate.Release()
	p.want("Ack")
}

// The server keeps reading during a sync, so the frames that arrive meanwhile share a group commit.
func TestOneConnectionFillsAGroupCommit(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	gate := r.holdSyncs()
	p := r.dial()
	second := push("second")
	p.send(push("first"), second[:5]) // the partial frame shows that more is coming
	<-gate.Reached()
	before := r.syncs()
	p.send(second[5:])
	const n = 1000
	for i := range n {
		p.send(push(fmt.Sprint(i)))
	}
	gate.Release()
	p.want(repeat("Ack", n+2)...)
	if got := r.syncs() - before; got > 5 {
		t.Errorf("%d syncs for %d records of one connection", got, n)
	}
}

// While a sync is stalled, the server reads no further ahead than the window.
func TestWindowBoundsReadAhead(t *testing.T) {
	tests := []struct {
		name string
		cfg  Config
		size int
		most int
	}{
		{"records", Config{PipelineRecords: 10}, 10, 10},
		{"bytes", Config{PipelineBytes: 10_000}, 1000, 11},
		{"budget", Config{MaxPayloadBytes: 1000, MemoryBytes: firstSlabBytes}, 1000, 2 * firstSlabBytes / 1000},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := start(t, tt.cfg, wab.Options{})
			gate := r.holdSyncs()
			before := r.srv.Stats().Frames[frame.Push]
			p := r.dial()
			const n = 500
			one := push(strings.Repeat("x", tt.size))
			sent := make(chan error, 1)
			go func() {
				_, err := p.nc.Write(bytes.Repeat(one, n))
				sent <- err
			}()
			<-gate.Reached()
			r.wantSilence(p)
			if got := int(r.srv.Stats().Frames[frame.Push] - before); got == 0 || got > tt.most {
				t.Errorf("%d frames were read ahead, want 1 to %d", got, tt.most)
			}
			gate.Release()
			p.want(repeat("Ack", n)...)
			if err := <-sent; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestFailedSyncIsNotAcked(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	p := r.dial()
	p.send(push("good"))
	p.want("Ack")
	r.disk.Add(vfstest.Fault{
		Kinds: vfstest.SyncData, Name: "shard_00/seg_00000001-*", Sticky: true, Err: errDisk,
		Drop: true,
	})
	p.send(push("bad"))
	p.want("Nack InternalError")
	p.send(push("good again"))
	p.want("Ack")
	p.send(pushBuffered("and on"), batchOf("a", "b"))
	p.want("Ack", "AckBatch 03")
	if st := r.srv.Stats(); st.FailedRecords != 1 || st.AckedRecords != 5 || st.Nacks[frame.InternalError] != 1 {
		t.Errorf("stats %+v", st)
	}
}

func TestFailedSyncOfANumberedPushIsNacked(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	p := r.dial()
	p.send(frame.AppendPushNumbered(nil, record.Durable, frame.Numbering{First: 1}, []byte("good")))
	p.read()
	r.disk.Add(vfstest.Fault{Kinds: vfstest.SyncData, Name: "shard_00/seg_00000001-*", Sticky: true, Err: errDisk})
	p.send(frame.AppendPushNumbered(nil, record.Durable, frame.Numbering{First: 2}, []byte("bad")))
	p.want("Nack InternalError")
}

// Every record whose bit is set survives a power cut, whichever write or sync of the batch fails.
func TestBatchBitsAreNeverFalse(t *testing.T) {
	const n = 30
	mixed := 0
	for _, kind := range []vfstest.Kind{vfstest.WriteAt, vfstest.SyncData} {
		for at := 0; ; at++ {
			r := start(t, Config{}, wab.Options{GroupRecords: 4})
			p := r.dial()
			p.send(push("first"))
			p.want("Ack")
			r.disk.Add(vfstest.Fault{
				Kinds: kind, Name: "shard_00/seg_*", At: at, Err: errDisk,
				Drop: kind == vfstest.SyncData, Short: 3,
			})
			sent := make([]string, n)
			for i := range sent {
				sent[i] = fmt.Sprintf("record %d of a batch", i)
			}
			p.send(batchOf(sent...))
			h, payload := p.read()
			set := map[string]bool{}
			if h.Type == frame.AckBatch {
				bits, err := frame.ParseAckBatch(payload, n)
				if err != nil {
					t.Fatal(err)
				}
				for i := range n {
					if bits.Get(i) {
						set[sent[i]] = true
					}
				}
			} else if got := name(h, payload); got != "Nack InternalError" {
				t.Fatalf("reply %s", got)
			}
			fired := len(r.disk.Fired()) > 0
			if !fired && len(set) != n {
				t.Errorf("%v %d: nothing failed, but only %d of %d bits are set", kind, at, len(set), n)
			}
			if len(set) > 0 && len(set) < n {
				mixed++
			}
			wantOnDisk(t, r, set)
			p.wantOpen()
			r.shutdown()
			if !fired {
				break
			}
		}
	}
	if mixed == 0 {
		t.Error("no batch failed partially, so the test proves nothing")
	}
}

// wantOnDisk checks that records would survive a power cut at this moment.
func wantOnDisk(t *testing.T, r *rig, records map[string]bool) {
	t.Helper()
	image := r.inner.Image(vfstest.Choice{})
	l, err := wab.Open("", wab.Options{FS: image, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	found := map[string]bool{}
	for _, s := range (&rig{t: t, log: l}).records() {
		found[s] = true
	}
	for s := range records {
		if !found[s] {
			t.Errorf("%q was acked and is not on the disk", s)
		}
	}
}

func TestFullLogNacksWithoutClosing(t *testing.T) {
	r := start(t, Config{}, wab.Options{SegmentBytes: 64 << 10, MaxBytes: 1 << 20})
	p := r.dial()
	big := strings.Repeat("x", 200<<10)
	full := false
	for range 20 {
		p.send(push(big))
		if name(p.read()) != "Ack" {
			full = true
			break
		}
	}
	if !full {
		t.Fatal("the cap was never reached")
	}
	// The refused frame was read completely, so the connection is still usable.
	p.send(push(big), tracked(big), batchOf(big, big), frame.AppendHealthCheck(nil))
	p.want("Nack InternalError", "Nack InternalError", "Nack InternalError", "HealthCheckResponse")
}

func TestClosedLogNacks(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	p := r.dial()
	p.wantOpen()
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	p.send(push("x"), batchOf("y", "z"))
	p.want("Nack InternalError", "Nack InternalError")
	p.wantOpen()
}

// A peer that never reads is disconnected, without affecting other peers.
func TestPeerThatNeverReadsIsCutOff(t *testing.T) {
	r := start(t, Config{WriteTimeout: 20 * time.Millisecond}, wab.Options{})
	p := r.dial()
	if err := p.nc.SetReadBuffer(1); err != nil {
		t.Fatal(err)
	}
	frames := bytes.Repeat(frame.AppendHealthCheck(nil), 1000)
	q := r.dial()
	for {
		if _, err := p.nc.Write(frames); err != nil {
			if !errors.Is(err, unix.EPIPE) && !errors.Is(err, unix.ECONNRESET) {
				t.Fatalf("write: %v", err)
			}
			break
		}
		q.send(push("x"))
		q.want("Ack")
	}
	if got := r.srv.Stats().WriteTimeouts; got != 1 {
		t.Errorf("%d write timeouts, want 1", got)
	}
	q.wantOpen()
}

// The deadline covers the whole frame. Trickling bytes does not extend it.
func TestDribblingPeerIsCutOff(t *testing.T) {
	r := start(t, Config{FrameTimeout: 50 * time.Millisecond}, wab.Options{})
	p := r.dial()
	p.send(push("whole"))
	p.want("Ack")
	p.send(frame.Append(nil, frame.Push, record.Durable, make([]byte, frame.MaxPayloadBytes))[:frame.HeaderLen])
	for {
		if _, err := p.nc.Write([]byte{0}); err != nil {
			break
		}
	}
	if rest, _ := io.ReadAll(p.nc); len(rest) != 0 {
		t.Errorf("got %d bytes, want none", len(rest))
	}
	if got := r.srv.Stats().FrameTimeouts; got != 1 {
		t.Errorf("%d frame timeouts, want 1", got)
	}
}

// lenientFrameTimeout is for tests that must complete one frame in time and let another expire. It
// outlasts the pauses of a busy machine.
const lenientFrameTimeout = 2 * time.Second

// Complete frames get their replies before a partial one times out. Idle connections never time
// out.
func TestPartialFrameTimesOut(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	r := start(t, Config{FrameTimeout: lenientFrameTimeout}, wab.Options{})
	idle := r.dial()
	f := push("in two parts")
	idle.send(f[:5])
	idle.send(f[5:])
	idle.want("Ack")
	for _, cut := range []int{1, frame.HeaderLen, len(f) - 1} {
		p := r.dial()
		p.send(push("whole"), f[:cut])
		p.want("Ack")
		p.wantEOF()
	}
	idle.wantOpen() // idle for more than three frame timeouts
}

// The server does not read while the window is full, so that time does not count towards the frame
// timeout.
func TestFullWindowStopsTheClock(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	r := start(t, Config{FrameTimeout: lenientFrameTimeout, PipelineRecords: 1}, wab.Options{})
	gate := r.holdSyncs()
	p := r.dial()
	f := push("frame")
	p.send(f, f[:5])
	<-gate.Reached()
	r.dial().wantOpen() // gives the reader time to block on the partial frame
	p.send(f[5:8])      // still incomplete, and the window is full
	for range 2 {
		q := r.dial()
		q.send(f[:5])
		q.wantEOF() // a frame timeout has passed
	}
	gate.Release()
	p.want("Ack")
	p.send(f[8:])
	p.want("Ack")
}

func TestConnectionLimit(t *testing.T) {
	r := start(t, Config{MaxConnections: 2}, wab.Options{})
	a, b := r.dial(), r.dial()
	a.wantOpen()
	b.wantOpen()
	c := r.dial()
	c.want("Nack InternalError")
	c.wantEOF()
	a.nc.CloseWrite()
	a.wantEOF() // the server has released its slot
	d := r.dial()
	d.wantOpen()
	b.wantOpen()
	if st := r.srv.Stats(); st.RefusedLimit != 1 || st.Accepted != 3 || st.Open != 2 {
		t.Errorf("stats %+v", st)
	}
}

// A frame that exceeds the memory budget is discarded and nacked. The connection stays open, and
// small frames are always accepted.
func TestFrameOverBudgetIsNacked(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	r.srv.mem.take(r.srv.mem.limit)
	p := r.dial()
	big := strings.Repeat("x", 300<<10)
	p.send(push("small"), push(big), batchOf(big, "y"),
		frame.Append(nil, frame.HealthCheck, record.Durable, []byte(big)), tracked("small, too"))
	p.want("Ack", "Nack InternalError", "Nack InternalError", "Nack InternalError", "AckTracked")
	bad := push(big)
	bad[len(bad)-1] ^= 1
	p.send(bad, push("behind"))
	p.want("Nack BadPayloadCrc")
	p.nc.CloseWrite()
	p.wantEOF()
	r.srv.mem.give(r.srv.mem.limit)
	p = r.dial()
	p.send(push(big))
	p.want("Ack")
	if got := r.records(); !slices.Equal(got, []string{"small", "small, too", big}) {
		t.Errorf("%d records", len(got))
	}
}

// The frame timeout also applies to a frame that is being discarded.
func TestSkippedFrameHasADeadline(t *testing.T) {
	r := start(t, Config{FrameTimeout: 30 * time.Millisecond}, wab.Options{})
	r.srv.mem.take(r.srv.mem.limit)
	defer r.srv.mem.give(r.srv.mem.limit)
	p := r.dial()
	f := push(strings.Repeat("x", 300<<10))
	_, _ = p.nc.Write(f[:len(f)-1])  // the deadline may expire during the write
	_, _ = io.Copy(io.Discard, p.nc) // ends with EOF, or a reset if input was left unread
	if got := r.srv.Stats().FrameTimeouts; got != 1 {
		t.Errorf("got %d frame timeouts, want 1", got)
	}
}

// Shutdown replies to every complete frame that was sent before it, however long the sync takes,
// and then closes the connection.
func TestShutdownRepliesToFramesInFlight(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	gate := r.holdSyncs()
	p, idle := r.dial(), r.dial()
	idle.wantOpen()
	half := push("not whole")
	p.send(push("a"), tracked("b"), batchOf("c", "d"), half[:len(half)-1])
	<-gate.Reached()
	down := make(chan struct{})
	go func() {
		defer close(down)
		r.shutdown()
	}()
	idle.wantEOF() // proves that the shutdown has begun
	gate.Release()
	p.want("Ack", "AckTracked", "AckBatch 03")
	p.wantEOF()
	<-down
	if got := r.records(); !slices.Equal(got, []string{"opens the segment", "a", "b", "c", "d"}) {
		t.Errorf("log holds %q", got)
	}
}

// Shutdown also replies to frames that are still in the socket buffer. Here the reader is blocked
// on the first frame's sync, and has not read the others.
func TestShutdownRepliesToUnreadFrames(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	gate := r.holdSyncs()
	p, idle := r.dial(), r.dial()
	idle.wantOpen()
	p.send(push("first"))
	<-gate.Reached()
	p.send(bytes.Repeat(push("waits in the socket"), 100))
	down := make(chan struct{})
	go func() {
		defer close(down)
		r.shutdown()
	}()
	idle.wantEOF()
	gate.Release()
	p.want(repeat("Ack", 101)...)
	p.wantEOF()
	<-down
}

// When its context ends, Shutdown closes the connections and returns an error. The tickets are
// still waited for.
func TestShutdownHonoursItsDeadline(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	gate := r.holdSyncs()
	p := r.dial()
	p.send(push("a"))
	<-gate.Reached()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.srv.Shutdown(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Shutdown = %v", err)
	}
	if rest, _ := io.ReadAll(p.nc); len(rest) != 0 {
		t.Errorf("%d bytes", len(rest))
	}
	gate.Release()
	r.shutdown()
}

func TestServeStopsWhenContextIsCanceled(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	srv, err := New(Config{Path: r.cfg.Path + "2"}, []Appender{r.log.Writable()[0]})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	serveErr := make(chan error, 1)
	go func() { serveErr <- srv.Serve(ctx) }()
	cancel()
	if err := <-serveErr; err != nil {
		t.Errorf("Serve = %v", err)
	}
	if err := srv.Shutdown(t.Context()); err != nil {
		t.Errorf("Shutdown = %v", err)
	}
}

// A peer that half-closes after its last frame gets every reply.
func TestHalfClosedPeerGetsItsReplies(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	p := r.dial()
	p.send(bytes.Repeat(push("x"), 700))
	p.nc.CloseWrite()
	p.want(repeat("Ack", 700)...)
	p.wantEOF()
}

// Replies to earlier frames precede the closing Nack, even if their sync is stalled.
func TestClosingNackComesLast(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	gate := r.holdSyncs()
	p := r.dial()
	p.send(push("a"), push("b"), []byte("garbage that is no frame"))
	<-gate.Reached()
	r.wantSilence(p)
	gate.Release()
	p.want("Ack", "Ack", "Nack BadMagic")
	p.nc.CloseWrite()
	p.wantEOF()
}

// Peers that disconnect with frames in flight leak nothing, and no partial record reaches the log.
func TestVanishingPeers(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	for i := range 50 {
		p := r.dial()
		f := bytes.Join([][]byte{bytes.Repeat(push("whole"), i*20), tracked("whole"), batchOf("whole", "whole")}, nil)
		p.send(f[:len(f)-i%7])
		p.nc.Close()
	}
	r.dial().wantOpen()
	r.shutdown()
	for _, s := range r.records() {
		if s != "whole" {
			t.Fatalf("the log holds %q", s)
		}
	}
}

// A corrupted stream ends in a Nack or a close, and does not affect other connections.
func TestHostileStreams(t *testing.T) {
	r := start(t, Config{FrameTimeout: 20 * time.Millisecond}, wab.Options{})
	rng := seedtest.Rand(t)
	good := r.dial()
	for range 200 {
		p := r.dial()
		stream := slices.Concat(push("a"), batchOf("b", "c"), tracked("d"), frame.AppendHealthCheck(nil))
		for range 1 + rng.IntN(4) {
			switch i := rng.IntN(len(stream)); rng.IntN(4) {
			case 0:
				stream[i] ^= byte(1 << rng.IntN(8))
			case 1:
				stream = stream[:i+1]
			case 2:
				stream = slices.Insert(stream, i, byte(rng.Uint32()))
			case 3:
				stream = slices.Delete(stream, i, min(len(stream), i+1+rng.IntN(8)))
				if len(stream) == 0 {
					stream = []byte{0}
				}
			}
		}
		// The server may legitimately close the connection before everything is written.
		_, _ = p.nc.Write(stream)
		p.nc.CloseWrite()
		if _, err := io.ReadAll(p.nc); err != nil && !errors.Is(err, unix.ECONNRESET) {
			t.Fatalf("read: %v", err)
		}
		p.nc.Close()
		good.wantOpen()
	}
}

// When file descriptors run out, the accept loop backs off and recovers.
func TestAcceptSurvivesDescriptorExhaustion(t *testing.T) {
	failed := make(chan error, 100)
	r := start(t, Config{Observer: Observer{AcceptFailed: func(err error) { failed <- err }}}, wab.Options{})
	r.dial().wantOpen() // triggers all lazy opens
	var old unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &old); err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	unix.CloseOnExec(fd)
	file := os.NewFile(uintptr(fd), "client")
	defer file.Close()
	limit := old
	limit.Cur = 3 // descriptors 0 to 2 are in use
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	restore := func() {
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &old); err != nil {
			t.Error(err)
		}
	}
	err = unix.Connect(fd, &unix.SockaddrUnix{Name: r.cfg.Path})
	if err != nil {
		restore()
		t.Fatal(err)
	}
	first := <-failed
	restore()
	if !errors.Is(first, unix.EMFILE) {
		t.Errorf("accept failed with %v, want EMFILE", first)
	}
	if _, err := file.Write(frame.AppendHealthCheck(nil)); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 20)
	if _, err := io.ReadFull(file, got); err != nil || !bytes.Equal(got, frame.AppendHealthCheckResponse(nil)) {
		t.Errorf("%x, %v", got, err)
	}
	if got := r.srv.Stats().AcceptErrors; got == 0 {
		t.Error("no accept error is counted")
	}
}

func TestAcceptPauseGrowsAndIsBounded(t *testing.T) {
	var got []time.Duration
	for p := nextPause(0); len(got) < 9; p = nextPause(p) {
		got = append(got, p)
	}
	ms := time.Millisecond
	want := []time.Duration{5 * ms, 10 * ms, 20 * ms, 40 * ms, 80 * ms, 160 * ms, 320 * ms, 640 * ms, 1000 * ms}
	if !slices.Equal(got, want) {
		t.Errorf("pauses %v, want %v", got, want)
	}
}

func TestBufferedAckDoesNotWaitForTheSyncOfALaterRecord(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	gate := r.holdSyncs()
	p := r.dial()
	p.send(append(pushBuffered("first"), push("second")...))
	p.want("Ack")
	<-gate.Reached()
	r.wantSilence(p)
	gate.Release()
	p.want("Ack")
}

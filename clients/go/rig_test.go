package weir

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs/vfstest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// watchdog is the timeout for a hung test. Passing tests never reach it.
const watchdog = time.Minute

// daemon is the real server over a real log on an in-memory disk.
type daemon struct {
	path string
	disk *vfstest.Injector
	log  *wab.Log
	stop func()
}

func startDaemon(t testing.TB, cfg ingest.Config) *daemon {
	t.Helper()
	d := &daemon{disk: vfstest.NewInjector(vfstest.NewDisk())}
	l, err := wab.Open("", wab.Options{FS: d.disk, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	d.log = l
	t.Cleanup(func() { l.Close() })
	if cfg.Path == "" {
		cfg.Path = filepath.Join(t.TempDir(), "s")
	}
	d.path = cfg.Path
	d.serve(t, cfg)
	return d
}

// serve starts a server on the log; d.stop shuts it down.
func (d *daemon) serve(t testing.TB, cfg ingest.Config) {
	t.Helper()
	srv, err := ingest.New(cfg, []ingest.Appender{d.log.Writable()[0]})
	if err != nil {
		t.Fatal(err)
	}
	serveErr := make(chan error, 1)
	go func() { serveErr <- srv.Serve(context.Background()) }()
	stopped := false
	d.stop = func() {
		if stopped {
			return
		}
		stopped = true
		if err := srv.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
		if err := <-serveErr; err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(d.stop)
}

// records counts the occurrences of each payload in the log.
func (d *daemon) records(t testing.TB) map[string]int {
	t.Helper()
	out := map[string]int{}
	for _, payload := range d.read(t) {
		out[payload]++
	}
	return out
}

// read returns the payloads in the log, in order.
func (d *daemon) read(t testing.TB) (out []string) {
	t.Helper()
	s := d.log.Shards()[0]
	from, _ := s.Cursor()
	r := s.NewReader(from)
	defer r.Close()
	for {
		got, err := r.Next(nil, 1000, 1<<20, wab.Position{})
		if err != nil {
			t.Fatal(err)
		}
		if len(got) == 0 {
			return out
		}
		for _, rec := range got {
			out = append(out, string(rec.Payload))
		}
	}
}

// script starts a server that calls serve for each connection, one at a time.
func script(t testing.TB, serve func(n int, nc net.Conn)) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for n := 0; ; n++ {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			serve(n, nc)
			nc.Close()
		}
	}()
	t.Cleanup(func() {
		l.Close()
		<-done
	})
	return path
}

// readFrame reads a frame and returns its type, or 0 after an error.
func readFrame(nc net.Conn) frame.Type {
	head := make([]byte, frame.HeaderLen)
	if _, err := io.ReadFull(nc, head); err != nil {
		return 0
	}
	h, _ := frame.ParseHeader(head, 0)
	if _, err := io.ReadFull(nc, make([]byte, h.FrameLen()-len(head))); err != nil {
		return 0
	}
	return h.Type
}

// oldScript is like script for a daemon without numbered pushes, which the producer tries first.
func oldScript(t testing.TB, serve func(n int, nc net.Conn)) (path string) {
	return script(t, func(n int, nc net.Conn) {
		if n > 0 {
			serve(n-1, nc)
		} else if readFrame(nc) == frame.PushNumbered {
			nc.Write(frame.AppendNack(nil, frame.UnknownMessage))
		}
	})
}

// answer reads one frame of n bytes and writes b.
func answer(nc net.Conn, n int, b []byte) error {
	if _, err := io.ReadFull(nc, make([]byte, n)); err != nil {
		return err
	}
	_, err := nc.Write(b)
	return err
}

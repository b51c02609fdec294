//go:build unix

package weir

import (
	"context"
	"net"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
)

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

func listen(t testing.TB) (l net.Listener, path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	return l, path
}

package ingest_test

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// numberedServer returns a log of three shards, and a function that connects to its server.
func numberedServer(t *testing.T, cfg ingest.Config) (*wab.Log, *ingest.Server, func(owner string) net.Conn) {
	log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: 64 << 10, Shards: 3})
	if err != nil {
		t.Fatal(err)
	}
	var shards []ingest.Appender
	for _, s := range log.Writable() {
		shards = append(shards, s)
	}
	cfg.Path = filepath.Join(t.TempDir(), "s")
	srv, err := ingest.New(cfg, shards)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		srv.Shutdown(context.Background())
		log.Close()
	})
	return log, srv, func(owner string) net.Conn {
		fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
		if err != nil {
			t.Fatal(err)
		}
		var ends [2]net.Conn
		for i, fd := range fds {
			f := os.NewFile(uintptr(fd), "end")
			if ends[i], err = net.FileConn(f); err != nil {
				t.Fatal(err)
			}
			f.Close()
		}
		srv.Attach(ends[0].(*net.UnixConn), ingest.Owner{ID: owner})
		t.Cleanup(func() { ends[1].Close() })
		return ends[1]
	}
}

func pushNumbered(t *testing.T, nc net.Conn, n frame.Numbering, payload []byte) {
	t.Helper()
	if _, err := nc.Write(frame.AppendPushNumbered(nil, record.Durable, n, payload)); err != nil {
		t.Fatal(err)
	}
	want := frame.AppendProgress(nil, frame.Stored, n.First)
	got := make([]byte, len(want))
	if _, err := io.ReadFull(nc, got); err != nil || string(got) != string(want) {
		t.Fatalf("reply %x, %v; want %x", got, err, want)
	}
}

func backlog(log *wab.Log) (n int64) {
	for _, s := range log.Shards() {
		n += s.Stats().BacklogRecords
	}
	return n
}

// Connections rotate through the shards, but a producer's records do not.
func TestNamesBelongToTheirOwnerOnAnyConnection(t *testing.T) {
	log, _, connect := numberedServer(t, ingest.Config{})
	for _, n := range []frame.Numbering{{Name: "orders", First: 1}, {First: 1}} {
		before := backlog(log)
		for _, owner := range []string{"alice", "alice", "bob", "alice", "bob"} {
			pushNumbered(t, connect(owner), n, []byte(owner))
		}
		if got := backlog(log) - before; got != 2 {
			t.Errorf("name %q: %d records, want one for each owner", n.Name, got)
		}
	}
}

func TestNumberingDoesNotCountAgainstThePayloadLimit(t *testing.T) {
	for _, limit := range []int{100, frame.MaxPayloadBytes} {
		_, _, connect := numberedServer(t, ingest.Config{MaxPayloadBytes: limit})
		n := frame.Numbering{
			Name: string(make([]byte, frame.MaxNameBytes)), First: 1,
			Positioned: true, Position: string(make([]byte, frame.MaxPositionBytes)),
		}
		pushNumbered(t, connect("alice"), n, make([]byte, limit))
	}
}

// A process that logs and exits does not read its acks.
func TestFramesOfAProducerThatHasExitedAreStored(t *testing.T) {
	log, _, connect := numberedServer(t, ingest.Config{PipelineRecords: 1})
	nc := connect("alice")
	const frames = 100
	var out []byte
	for i := range uint64(frames) {
		out = frame.AppendPushNumbered(out, record.Durable, frame.Numbering{First: i + 1}, make([]byte, 500))
	}
	if err := nc.(*net.UnixConn).CloseRead(); err != nil { // every reply fails
		t.Fatal(err)
	}
	if _, err := nc.Write(out); err != nil {
		t.Fatal(err)
	}
	nc.Close()
	shard := log.Shards()[wab.NewWriter("unnamed of alice", string(make([]byte, 16))).Shard(3)]
	r := shard.NewReader(wab.Position{})
	defer r.Close()
	for read := 0; read < frames; {
		if err := r.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		got, _ := r.Next(nil, frames, 1<<20, wab.Position{})
		read += len(got)
	}
}

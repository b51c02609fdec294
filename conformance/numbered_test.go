package conformance

import (
	"context"
	"encoding/hex"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func TestNumberedConversation(t *testing.T) { converse(t, "numbered") }

func TestConversationWithPositions(t *testing.T) { converse(t, "positions") }

func converse(t *testing.T, vectors string) {
	var file struct {
		Exchanges []struct {
			Note, Request, Reply, Connection string
			Fields                           *struct {
				Token, Name, First, Position string
				Flags                        int
				Records                      []string
			}
		}
		Stored []string
	}
	if err := load(vectors, &file); err != nil {
		t.Fatal(err)
	}
	unhex := func(s string) []byte {
		b, err := hex.DecodeString(s)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	l, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	path := filepath.Join(t.TempDir(), "s")
	srv, err := ingest.New(ingest.Config{Path: path}, []ingest.Appender{l.Writable()[0]})
	if err != nil {
		t.Fatal(err)
	}
	go srv.Serve(t.Context())
	defer srv.Shutdown(context.Background())

	for _, e := range file.Exchanges {
		if f := e.Fields; f != nil {
			n := frame.Numbering{
				Token: [16]byte(unhex(f.Token)), Name: string(unhex(f.Name)),
				Oldest: f.Flags&1 != 0, Resent: f.Flags&2 != 0, Claim: f.Flags&4 != 0,
				Positioned: f.Flags&16 != 0, Position: string(unhex(f.Position)),
			}
			n.First, _ = strconv.ParseUint(f.First, 10, 64)
			var records [][]byte
			for _, r := range f.Records {
				records = append(records, unhex(r))
			}
			got := hex.EncodeToString(frame.AppendPushNumbered(nil, record.Durable, n, records...))
			if got != e.Request {
				t.Errorf("%s: encoded as %s", e.Note, got)
			}
		}
		nc, err := net.Dial("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		v := Vector{Daemon: &Daemon{Reply: e.Reply, Connection: e.Connection}}
		if err := checkExchange(nc, v, unhex(e.Request)); err != nil {
			t.Errorf("%s: %v", e.Note, err)
		}
		nc.Close()
	}
	r := l.Shards()[0].NewReader(wab.Position{})
	defer r.Close()
	read, err := r.Next(nil, 100, 1<<20, wab.Position{})
	var stored []string
	for _, rec := range read {
		stored = append(stored, hex.EncodeToString(rec.Payload))
	}
	if !slices.Equal(stored, file.Stored) || len(stored) == 0 {
		t.Errorf("the log has %q, %v; want %q", stored, err, file.Stored)
	}
}

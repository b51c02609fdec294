package localtransport

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"testing"

	"github.com/weir-agent/weir/weida/transport"
)

// decode is the reference decoder. It returns the payload in b and the error that follows it.
func decode(b []byte) (payload []byte, end error) {
	for len(b) > 0 {
		switch kind := b[0]; {
		case kind == chunkPayload && len(b) >= payloadHeadBytes:
			n := int(min(uint64(binary.LittleEndian.Uint32(b[1:])), uint64(len(b)-payloadHeadBytes)))
			payload = append(payload, b[payloadHeadBytes:payloadHeadBytes+n]...)
			b = b[payloadHeadBytes+n:]
		case kind == chunkEnd:
			return payload, io.EOF
		case kind == chunkReset && len(b) >= resetBytes:
			return payload, &transport.ResetError{Code: binary.LittleEndian.Uint64(b[1:])}
		case kind > chunkReset:
			return payload, errChunk
		default:
			b = nil
		}
	}
	return payload, &transport.ResetError{Code: transport.CodeCanceled} // truncated
}

// FuzzChunks writes arbitrary bytes to a stream's connection and closes it.
func FuzzChunks(f *testing.F) {
	for _, seed := range []string{
		"", "\x01", "\x00\x02\x00\x00\x00hi\x01", "\x00\x02\x00\x00\x00hi\x02\x07\x00\x00\x00\x00\x00\x00\x00",
		"\x00\xff\xff\xff\xffhi", "\x00\x00\x00\x00\x00\x01", "\x03", "\x02\x01", "\x01trailing",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, written []byte) {
		written = written[:min(len(written), memoryBytes)]
		control, other := newMemoryConns(transport.Identity{})
		defer other.Close()
		l := newSocketLink(control, transport.Info{}, Config{}.withDefaults(), func() {})
		defer l.WaitTasks()
		defer l.Close(0, "")
		nc, peer := newMemoryConns(transport.Identity{})
		if _, err := peer.Write(written); err != nil {
			t.Fatal(err)
		}
		_ = peer.Close()
		l.admit(nc)
		w, r, err := l.AcceptBi(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		w.(transport.Kindless).OneWay()
		got, err := io.ReadAll(r)
		want, end := decode(written)
		if errors.Is(end, io.EOF) {
			end = nil
		}
		if !bytes.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		_, violation := errors.AsType[*transport.CloseError](err)
		if errors.Is(end, errChunk) != violation || !violation && (err == nil) != (end == nil) ||
			!violation && err != nil && err.Error() != end.Error() {
			t.Errorf("got error %v, want %v", err, end)
		}
	})
}

// The length in a chunk header does not determine how much memory the reader allocates.
func TestLongChunkIsNotBuffered(t *testing.T) {
	pair := memoryPair(t)
	dialled, accepted := pair(t)
	nc, err := dialled.(*socketLink).dial(context.Background(), openTransfer)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	const most = 1<<32 - 1
	if _, err := nc.Write(append(binary.LittleEndian.AppendUint32([]byte{chunkPayload}, most), "x"...)); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, r, err := accepted.AcceptBi(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(r, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	// Allow for allocations by goroutines left over from other tests.
	if took := after.TotalAlloc - before.TotalAlloc; took > 8<<20 {
		t.Errorf("allocated %d bytes, want at most 8 MiB", took)
	}
	r.Stop(0)
}

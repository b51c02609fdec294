//go:build !nos3

package s3sink

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/filesink"
)

const (
	// lengthBytes is the size of the length prefix in FormatLength.
	lengthBytes = 4
	// lineBytes is the approximate overhead per record in FormatJSONL.
	lineBytes = 256
	// windowBytes is the zstd window size, and roughly the memory per encoder. Larger windows
	// barely improve compression.
	windowBytes = 512 << 10
	// maxPooledBytes is the largest buffer that is kept for the next batch.
	maxPooledBytes = 8 << 20
)

// name returns the object name for b, which must not be empty.
func (o *Options) name(b *sinks.Batch, host string) string {
	first := &b.Records[0]
	segment := strings.TrimSuffix(first.Segment, ".wab.sealed")
	segment = safeName(segment[:min(len(segment), maxSegmentBytes)])
	// A hub uses its own time, because the object also has records of edges with other clocks.
	stored := cmp.Or(first.Stored, first).Appended
	return fmt.Sprintf("%s%s-%010d-%s%s", o.prefix(b.Shard, host, stored), segment, first.Index,
		hex.EncodeToString(b.Key[:]), o.extension())
}

func (o *Options) extension() string {
	return "." + o.Format + map[string]string{CompressionZstd: ".zst", CompressionGzip: ".gz"}[o.Compression]
}

func (o *Options) contentType() string {
	switch {
	case o.Compression == CompressionZstd:
		return "application/zstd"
	case o.Compression == CompressionGzip:
		return "application/gzip"
	case o.Format == FormatJSONL:
		return "application/x-ndjson"
	}
	return "application/octet-stream"
}

// safeName replaces characters that are unsafe in file or object names.
func safeName(s string) string {
	return strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r == '.' || r == '_' || r == '-' {
			return r
		}
		return '-'
	}, s)
}

// encoder turns batches into objects. It is safe for concurrent use.
type encoder struct {
	format      string
	compression string
	scratch     sync.Pool // *[]byte; never passed to the client
	gzip        sync.Pool // *gzip.Writer
	zstd        *zstd.Encoder
}

func newEncoder(o *Options) (*encoder, error) {
	e := &encoder{format: o.Format, compression: o.Compression}
	if e.compression == CompressionZstd {
		z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(windowBytes))
		if err != nil {
			return nil, err
		}
		e.zstd = z
	}
	return e, nil
}

// object encodes b deterministically. The result is newly allocated, because the client may still
// read it after the attempt has returned.
func (e *encoder) object(b *sinks.Batch) []byte {
	if e.compression == CompressionNone {
		return e.append(make([]byte, 0, e.bytes(b)), b)
	}
	plain, packed := e.getBuffer(), e.getBuffer()
	*plain = e.append(*plain, b)
	*packed = e.compress(*packed, *plain)
	out := bytes.Clone(*packed)
	e.putBuffer(plain)
	e.putBuffer(packed)
	return out
}

// getBuffer returns an empty buffer.
func (e *encoder) getBuffer() *[]byte {
	if buf, ok := e.scratch.Get().(*[]byte); ok {
		return buf
	}
	return new([]byte)
}

func (e *encoder) putBuffer(buf *[]byte) {
	if cap(*buf) <= maxPooledBytes {
		*buf = (*buf)[:0]
		e.scratch.Put(buf)
	}
}

// bytes estimates the uncompressed size of b's object.
func (e *encoder) bytes(b *sinks.Batch) int {
	each, n := lengthBytes, 0
	if e.format == FormatJSONL {
		each = lineBytes
	}
	for i := range b.Records {
		n += len(b.Records[i].Payload) + each
	}
	return n
}

func (e *encoder) append(dst []byte, b *sinks.Batch) []byte {
	for i := range b.Records {
		r := &b.Records[i]
		if e.format == FormatJSONL {
			dst = filesink.AppendLine(dst, r, false)
			continue
		}
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(r.Payload)))
		dst = append(dst, r.Payload...)
	}
	return dst
}

func (e *encoder) compress(dst, plain []byte) []byte {
	if e.compression == CompressionZstd {
		return e.zstd.EncodeAll(plain, dst)
	}
	out := bytes.NewBuffer(dst)
	w, ok := e.gzip.Get().(*gzip.Writer)
	if !ok {
		w = gzip.NewWriter(out)
	}
	w.Reset(out)
	// Writes to a bytes.Buffer cannot fail.
	_, _ = w.Write(plain)
	_ = w.Close()
	e.gzip.Put(w)
	return out.Bytes()
}

func (e *encoder) close() error {
	if e.zstd == nil {
		return nil
	}
	return e.zstd.Close()
}

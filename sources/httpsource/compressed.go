package httpsource

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/pierrec/lz4/v4"

	"github.com/weir-agent/weir/internal/format/storedhttp"
)

// decompress returns a reader of the decompressed body.
func decompress(body []byte, encoding string) (io.Reader, error) {
	in, err := storedhttp.Decompress(body, encoding)
	if errors.Is(err, storedhttp.ErrEncoding) {
		return nil, refuse(http.StatusUnsupportedMediaType,
			"Content-Encoding %.40q: use gzip, deflate, zstd or none", encoding)
	} else if err != nil {
		return nil, refuse(http.StatusBadRequest, "the body is not valid %s: %v", encoding, err)
	}
	return in, nil
}

const (
	snappyStreamMark = "\xff\x06\x00\x00sNaPpY"
	// lz4Bytes is the memory for the largest block of lz4, before and after decompression.
	lz4Bytes = 16 << 20
)

// decompressExport is like decompressed, for all encodings that the Collector takes. common means that the
// body can be stored as it is, because sinks and receivers know its encoding.
func (s *Source) decompressExport(body []byte, encoding string, memory *charge) (out []byte, common bool, err error) {
	switch strings.ToLower(encoding) {
	case "snappy", "x-snappy-framed":
		out, err = s.decompressSnappy(body, memory)
	case "lz4":
		if err := s.reserve(memory, lz4Bytes); err != nil {
			return nil, false, err
		}
		out, err = s.readDecompressed(lz4.NewReader(bytes.NewReader(body)), memory)
	case "zlib":
		out, err = s.decompressed(body, "deflate", memory)
	default:
		common = true
		out, err = s.decompressed(body, encoding, memory)
	}
	return out, common, err
}

// decompressSnappy takes a stream or a single block. Senders use the same name for both.
func (s *Source) decompressSnappy(body []byte, memory *charge) ([]byte, error) {
	if bytes.HasPrefix(body, []byte(snappyStreamMark)) {
		return s.readDecompressed(snappy.NewReader(bytes.NewReader(body)), memory)
	}
	size, _ := snappy.DecodedLen(body) // Decode reports the error
	if size > s.set.MaxBodyBytes {
		return nil, refuse(http.StatusRequestEntityTooLarge,
			"the decompressed body is larger than %s.max_body_bytes, %d", s.section, s.set.MaxBodyBytes)
	}
	if err := s.reserve(memory, size); err != nil {
		return nil, err
	}
	out, err := snappy.Decode(nil, body)
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "the body is not valid snappy: %v", err)
	}
	return out, nil
}

// gzipped compresses a body so that it fits in a record.
func (s *Source) gzipped(body []byte, memory *charge) ([]byte, error) {
	const compressorBytes = 1 << 20
	if err := s.reserve(memory, len(body)+compressorBytes); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(body) // a bytes.Buffer does not fail
	_ = w.Close()
	if out.Len() > MaxBodyBytes {
		return nil, refuse(http.StatusRequestEntityTooLarge,
			"even compressed, the body is larger than the %d bytes of a record: send smaller batches", MaxBodyBytes)
	}
	return out.Bytes(), nil
}

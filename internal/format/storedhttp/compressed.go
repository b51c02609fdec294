package storedhttp

import (
	"bytes"
	"errors"
	"io"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
)

// maxWindowBytes bounds the window size that a zstd stream may require.
const maxWindowBytes = 8 << 20

// ErrEncoding means that Decompress does not know a Content-Encoding.
var ErrEncoding = errors.New("the compression is not gzip, deflate or zstd")

// IsPlain reports whether a Content-Encoding means no compression.
func IsPlain(encoding string) bool { return encoding == "" || strings.EqualFold(encoding, "identity") }

// Decompress returns a reader of the decompressed body. The caller must limit what it reads.
func Decompress(body []byte, encoding string) (io.Reader, error) {
	in := bytes.NewReader(body)
	switch {
	case IsPlain(encoding):
		return in, nil
	case strings.EqualFold(encoding, "gzip"):
		return gzip.NewReader(in)
	case strings.EqualFold(encoding, "deflate"):
		r, err := zlib.NewReader(in)
		return wholeStream{r, in}, err
	case strings.EqualFold(encoding, "zstd"):
		return zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindowBytes),
			zstd.WithDecoderLowmem(true))
	}
	return nil, ErrEncoding
}

// wholeStream fails if bytes follow a deflate stream, which its reader would ignore.
type wholeStream struct {
	stream io.Reader
	body   *bytes.Reader
}

func (w wholeStream) Read(p []byte) (int, error) {
	n, err := w.stream.Read(p)
	if err == io.EOF && w.body.Len() > 0 {
		err = errors.New("more data follows the deflate stream")
	}
	return n, err
}

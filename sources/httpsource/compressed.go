package httpsource

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
)

// maxWindowBytes bounds the window size that a zstd stream may require.
const maxWindowBytes = 8 << 20

// isPlain reports whether a Content-Encoding means no compression.
func isPlain(encoding string) bool { return encoding == "" || strings.EqualFold(encoding, "identity") }

// decompress returns a reader of the decompressed body.
func decompress(body []byte, encoding string) (io.Reader, error) {
	in := bytes.NewReader(body)
	switch {
	case isPlain(encoding):
		return in, nil
	case strings.EqualFold(encoding, "gzip"):
		r, err := gzip.NewReader(in)
		if err != nil {
			return nil, refuse(http.StatusBadRequest, "the body is not valid gzip: %v", err)
		}
		return r, nil
	case strings.EqualFold(encoding, "deflate"):
		r, err := zlib.NewReader(in)
		if err != nil {
			return nil, refuse(http.StatusBadRequest, "the body is not valid deflate: %v", err)
		}
		return wholeStream{r, in}, nil
	case strings.EqualFold(encoding, "zstd"):
		r, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindowBytes),
			zstd.WithDecoderLowmem(true))
		if err != nil {
			return nil, refuse(http.StatusBadRequest, "the body is not valid zstd: %v", err)
		}
		return r, nil
	}
	return nil, refuse(http.StatusUnsupportedMediaType,
		"Content-Encoding %.40q: use gzip, deflate, zstd or none", encoding)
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

package httpsource

import (
	"errors"
	"io"
	"net/http"

	"github.com/weir-agent/weir/internal/storedhttp"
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

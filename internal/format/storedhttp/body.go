package storedhttp

import (
	"fmt"
	"io"
)

// Reserve waits until a conversion may use that many bytes of memory in all.
type Reserve func(bytes int) error

// Unlimited is the Reserve of a caller that converts one record at a time.
func Unlimited(int) error { return nil }

// ReadBody returns a body without its compression, or an error if that is longer than limit. The result may be
// body itself.
func ReadBody(body []byte, encoding string, limit int, reserve Reserve) ([]byte, error) {
	if IsPlain(encoding) {
		return body, nil
	}
	in, err := Decompress(body, encoding)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(&limitedBody{in: in, limit: limit, reserve: reserve})
}

type limitedBody struct {
	in          io.Reader
	read, limit int
	reserve     Reserve
}

func (b *limitedBody) Read(p []byte) (int, error) {
	n, err := b.in.Read(p)
	b.read += n
	if b.read > b.limit {
		return 0, fmt.Errorf("the decompressed body is larger than %d MiB", b.limit>>20)
	}
	if err := b.reserve(b.read); err != nil {
		return 0, err
	}
	return n, err
}

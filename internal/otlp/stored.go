package otlp

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/weir-agent/weir/internal/storedhttp"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// MaxMessageBytes limits a request once it is decompressed.
	MaxMessageBytes = 64 << 20
	// maxJSONCost limits the memory for converting one stored request from JSON.
	maxJSONCost = 256 << 20
)

// SignalOfRequest returns the signal of a stored request, if it is an export. r may be nil.
func SignalOfRequest(r *record.Request) (Signal, bool) {
	if r == nil {
		return Signal{}, false
	}
	path, _, _ := strings.Cut(r.Target, "?")
	return SignalOf(path)
}

// Message returns the body of a stored export as checked protobuf. The result may be body itself.
func (s Signal) Message(header http.Header, body []byte) ([]byte, error) {
	message, err := decompress(body, header.Get("Content-Encoding"))
	switch {
	case err != nil:
	case !strings.HasPrefix(strings.ToLower(header.Get("Content-Type")), TypeJSON):
		err = s.Check(message)
	case JSONCost(message) > maxJSONCost:
		err = errors.New("the JSON has too many objects")
	default:
		text := message
		message, err = s.FromJSON(text)
		if err == nil && len(message) == 0 && !s.IsEmptyJSON(text) {
			err = errors.New("the body has no field that belongs to this signal")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.Path, err)
	}
	return message, nil
}

func decompress(body []byte, encoding string) ([]byte, error) {
	if storedhttp.IsPlain(encoding) {
		return body, nil
	}
	in, err := storedhttp.Decompress(body, encoding)
	if err != nil {
		return nil, err
	}
	message, err := io.ReadAll(io.LimitReader(in, MaxMessageBytes+1))
	if len(message) > MaxMessageBytes {
		return nil, fmt.Errorf("the decompressed body is larger than %d MiB", MaxMessageBytes>>20)
	}
	return message, err
}

// Tenant returns the tenant that a sender has named, or "". Other headers may be secret.
func Tenant(header http.Header) string {
	return cmp.Or(header.Get("X-Scope-OrgID"), header.Get("X-Tenant-ID"), header.Get("X-Tenant"), header.Get("AccountID"))
}

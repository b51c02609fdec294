package otlp

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/weir-agent/weir/internal/format/storedhttp"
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
func (s Signal) Message(header http.Header, body []byte, reserve storedhttp.Reserve) ([]byte, error) {
	message, err := storedhttp.ReadBody(body, header.Get("Content-Encoding"), MaxMessageBytes, reserve)
	switch {
	case err != nil:
	case !strings.HasPrefix(strings.ToLower(header.Get("Content-Type")), TypeJSON):
		err = s.Check(message)
	default:
		message, err = s.fromStoredJSON(message, reserve)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.Path, err)
	}
	return message, nil
}

func (s Signal) fromStoredJSON(text []byte, reserve storedhttp.Reserve) ([]byte, error) {
	cost := JSONCost(text)
	if cost > maxJSONCost {
		return nil, errors.New("the JSON has too many objects")
	}
	if err := reserve(cost); err != nil {
		return nil, err
	}
	message, err := s.FromJSON(text)
	if err == nil && len(message) == 0 && !s.IsEmptyJSON(text) {
		return nil, errors.New("the body has no field that belongs to this signal")
	}
	return message, err
}

// Tenant returns the tenant that a sender has named, or "". Other headers may be secret.
func Tenant(header http.Header) string {
	return cmp.Or(header.Get("X-Scope-OrgID"), header.Get("X-Tenant-ID"), header.Get("X-Tenant"), header.Get("AccountID"))
}

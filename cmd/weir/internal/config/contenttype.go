package config

import (
	"strings"

	"github.com/weir-agent/weir/sinks/httpsink"
)

// UnsupportedTypeAdvice is the advice for the status 415.
const UnsupportedTypeAdvice = "the endpoint does not accept the Content-Type or the compression of the request. " +
	`For JSON, set content_type = "application/json" under [sink.http]`

// DeclaresJSON reports whether s is an HTTP sink whose content_type is set to JSON.
func (s *Sink) DeclaresJSON() bool {
	o, ok := s.byType[s.Type].Options.(*httpsink.Options)
	return ok && strings.Contains(o.ContentType, "json")
}

// ForwardsRequests reports whether s is an HTTP sink that sends each stored request to its own path.
func (s *Sink) ForwardsRequests() bool {
	o, ok := s.byType[s.Type].Options.(*httpsink.Options)
	return ok && o.Format == httpsink.FormatRequest
}

package config

import (
	"strings"

	"github.com/weir-agent/weir/sinks/httpsink"
)

// LacksContentType reports whether s sends records as application/octet-stream because no type is set.
func (s *Sink) LacksContentType() bool {
	o, ok := s.byType[s.Type].Options.(*httpsink.Options)
	if !ok || o.ContentType != "" || o.Record != "" || o.Preset != httpsink.PresetNone {
		return false
	}
	return o.Format == httpsink.FormatRaw || o.Format == httpsink.FormatRequest
}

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

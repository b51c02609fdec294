package config

import (
	"fmt"
	"net/textproto"
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sinks/s3sink"
	"github.com/weir-agent/weir/sources/httpsource"
)

// storesRequests reports whether s is an HTTP source that stores whole requests.
func (s *Source) storesRequests() bool {
	return s.Type == intake.HTTP && s.Server().Format == httpsource.FormatRequest
}

// storesHeader reports whether the requests that s stores keep a header, by its canonical name.
func (s *Source) storesHeader(header string) bool {
	o := s.Server()
	isListed := slices.ContainsFunc(o.Headers, func(name string) bool {
		return textproto.CanonicalMIMEHeaderKey(strings.TrimSpace(name)) == header
	})
	secrets, verifies := s.verifier()
	switch {
	case !storedhttp.Carried(header):
		return false
	case isListed, header == "Content-Type", header == "Content-Encoding":
		return true
	case header == "Authorization":
		return o.ForwardAuthorization
	}
	return len(o.Headers) == 0 || verifies && secrets.scheme.Uses(header)
}

// fieldsOf returns the fields in the settings, the rules and the order key of s.
func (c *Config) fieldsOf(s *Sink) field.Template {
	return s.fields(append(s.ruleFields(), c.DrainOf(s).OrderKey)...)
}

// takesBodies reports whether a sink that cannot forward whole requests gets their bodies instead. That is evidently
// meant if it names their fields, or if they are webhooks and it stores them. A plain HTTP sink more probably lacks its
// format.
func (c *Config) takesBodies(s *Sink, in *Source) bool {
	_, verifies := in.verifier()
	isStore := s.Type != "http" || s.preset() != httpsink.PresetNone
	return c.fieldsOf(s).NeedsRequest() || verifies && isStore
}

// keepsAllHeaders reports whether s passes on the headers of a request without being told which.
func (s *Sink) keepsAllHeaders() bool {
	if o, isS3 := s.Options().(*s3sink.Options); isS3 {
		return o.Format == s3sink.FormatJSONL
	}
	return s.keepsRequests() || s.Type == "file" && !s.WritesLines()
}

// requestFieldSurprises returns the fields of s that no source supplies, and the event ids that s drops.
func (c *Config) requestFieldSurprises(s *Sink) (all []string) {
	fields := c.fieldsOf(s)
	hasRequests := false
	for _, in := range c.AllSources() {
		if !c.feeds(&in, s) {
			continue
		}
		mayHaveHeaders := in.Type == intake.Weida || in.Type == intake.Outbox // from an edge, or from columns
		hasRequests = hasRequests || in.storesRequests() || mayHaveHeaders
		if !in.storesRequests() {
			continue
		}
		for _, header := range slices.Compact(slices.Sorted(slices.Values(fields.Headers()))) {
			if !in.storesHeader(header) {
				all = append(all, fmt.Sprintf("{header.%s} is always missing, because source %s does not store that "+
					"header: see source.http.headers", header, in.Name))
			}
		}
		secrets, verifies := in.verifier()
		if verifies && secrets.scheme.HasIDInHeader() && !s.fields().NeedsRequest() && !s.keepsAllHeaders() {
			all = append(all, fmt.Sprintf("it gets only the bodies of source %s, whose provider sends an event's id in a "+
				"header: to keep it, use {event_id} and {header.NAME} (docs/reference/fields.md)", in.Name))
		}
	}
	if fields.NeedsRequest() && !hasRequests {
		all = append(all, `{event_id} and {header.NAME} are always missing, because none of its sources stores whole `+
			`requests: set source.http.format = "request"`)
	}
	return all
}

// unusedHeaders warns if the setting headers of a source changes nothing that a sink gets.
func (c *Config) unusedHeaders(in *Source) []string {
	if in.Type != intake.HTTP || len(in.Server().Headers) == 0 {
		return nil
	}
	const remedy = "{header.NAME} in the sink (docs/reference/fields.md)"
	if !in.storesRequests() {
		return []string{fmt.Sprintf(`source.http.headers has no effect with format = %q, which stores only the body: `+
			`set format = "request", and use %s`, in.Server().Format, remedy)}
	}
	readsHeaders := func(s *Sink) bool {
		return c.feeds(in, s) && (s.keepsAllHeaders() || len(c.fieldsOf(s).Headers()) > 0)
	}
	if !slices.ContainsFunc(c.AllSinks(), readsHeaders) {
		return []string{"source.http.headers has no effect, because no sink of this source reads a header: use " + remedy}
	}
	return nil
}

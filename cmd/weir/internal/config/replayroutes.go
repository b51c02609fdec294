package config

import "slices"

// Routing says whether the records of a stored route are for the sink of a replay.
type Routing int

const (
	// Routed records are all for the sink.
	Routed Routing = iota
	// Elsewhere records are for other sinks.
	Elsewhere
	// Unrouted records are from an earlier configuration, and this one does not say whether they are for the sink.
	Unrouted
)

// HasSource reports whether c defines a source, or a sink of c lists it.
func (c *Config) HasSource(name string) bool {
	return slices.ContainsFunc(c.Routes(), func(r Route) bool { return r.Source == name })
}

// RoutingOf classifies a route whose source is known. It never guesses in favor of a sink.
func (c *Config) RoutingOf(s *Sink, r Route) Routing {
	if !s.selects(r.Source) {
		return Elsewhere
	}
	withinPaths := slices.ContainsFunc(s.prefixes(), func(p string) bool { return isUnder(r.Path, p) })
	hasNoPaths := r.Source == Socket || r.IsAdopted() ||
		slices.ContainsFunc(c.AllSources(), func(in Source) bool { return in.Name == r.Source && !in.hasPaths() })
	if withinPaths || hasNoPaths && c.wants(s, r) {
		return Routed
	}
	if !c.wants(s, r) && len(c.SinksOf(r)) > 0 {
		return Elsewhere
	}
	return Unrouted
}

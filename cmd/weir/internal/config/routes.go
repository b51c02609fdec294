package config

import (
	"math"
	"path"
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/format/otlp"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// Route is a set of records that all go to the same sinks: those of one source, or its requests under
// one path. The log stores a number for it with each record. Because a route says which records it
// has and not where they go, its backlog can be routed again when the sinks change.
type Route struct {
	Source string `json:"source"`
	// Path is the path that the requests are at or under; empty for all.
	Path string `json:"path,omitempty"`
	// Except has the paths under Path that have their own routes, sorted and separated by spaces.
	Except string `json:"except,omitempty"`
	// Form is how the records are stored. The socket's route states none.
	Form opening.Form `json:"form,omitempty"`
	// IsOutbox is true if the records are copies of rows, which a start withdraws. A hub's have the same form, so this
	// keeps an outbox from getting the number of a hub that had its name.
	IsOutbox bool `json:"outbox,omitempty"`
}

// Numbers holds the route of each number in the log. An unused number has the zero Route.
type Numbers [math.MaxUint8 + 1]Route

// FirstNumbers returns the numbers of a data directory that has stored none.
func FirstNumbers() Numbers {
	return Numbers{{Source: Socket}, {Source: intake.HTTP}, {Source: intake.File}}
}

// Used returns the numbers up to the last one that has a route.
func (n *Numbers) Used() []Route {
	used := n[:]
	for len(used) > 0 && used[len(used)-1] == (Route{}) {
		used = used[:len(used)-1]
	}
	return used
}

// Of returns the number for the records of r, or -1. If r has none of its own, that is the one which it had before
// routes stated their form, provided that its records are stored as they were then.
func (n *Numbers) Of(r Route) int {
	own := slices.Index(n[:], r)
	storedAsBefore := r.Form == opening.Payload || r.Form == opening.FileLine || r.Form == opening.Request
	if own >= 0 || !storedAsBefore {
		return own
	}
	r.Form = opening.Unstated
	return slices.Index(n[:], r)
}

// Opening returns the table that opens the records of the log with that instance id. A command that
// forwards nothing may pass 0.
func (n *Numbers) Opening(instance uint64) *opening.Table {
	var routes []opening.Route
	for _, r := range n.Used() {
		if r.Source == Socket {
			r.Form = opening.Payload
		}
		routes = append(routes, opening.Route{Source: r.Source, Form: r.Form})
	}
	return opening.NewTable(instance, routes)
}

// NeedsWideSources reports whether a route may have a number above record.MaxSource, given those stored.
func (c *Config) NeedsWideSources(stored *Numbers) bool {
	next := len(stored.Used())
	return slices.ContainsFunc(c.Routes(), func(r Route) bool {
		n := slices.Index(stored[:], r)
		if n < 0 {
			n, next = next, next+1
		}
		return n > int(record.MaxSource)
	})
}

// isUnder reports whether p is prefix or lies under it.
func isUnder(p, prefix string) bool {
	return prefix == "" || p == prefix || strings.HasPrefix(p, prefix+"/")
}

// Has reports whether a request of the route's source belongs to the route.
func (r Route) Has(path string) bool {
	return isUnder(path, r.Path) &&
		!slices.ContainsFunc(strings.Fields(r.Except), func(e string) bool { return isUnder(path, e) })
}

// prefixes returns the sink's paths in the form of Route.Path.
func (s *Sink) prefixes() []string {
	if len(s.Paths) == 0 {
		return []string{""}
	}
	all := make([]string, len(s.Paths))
	for i, p := range s.Paths {
		all[i] = strings.TrimSuffix(p, "/")
	}
	return all
}

func (s *Sink) selects(source string) bool {
	if sink, isAdopted := strings.CutPrefix(source, adoptedPrefix); isAdopted {
		return sink == s.Name
	}
	return len(s.Source) == 0 || slices.Contains(s.Source, source)
}

// wants reports whether some records of r are for s. If r is a route of c, then all of them are.
func (c *Config) wants(s *Sink, r Route) bool {
	return s.selects(r.Source) &&
		(slices.ContainsFunc(s.prefixes(), func(p string) bool { return isUnder(r.Path, p) || r.Has(p) }) ||
			r.Path == "" && r.Except == "" && !c.takesRequests(r.Source))
}

func (c *Config) takesRequests(source string) bool {
	return slices.ContainsFunc(c.AllSources(), func(in Source) bool { return in.Name == source && in.hasPaths() })
}

// SourcesFor returns the numbers of the routes that s selects, and of the former routes that s keeps if it had them.
//
// The log can still hold the records of a former route. s selects such a route only if it selects all of its records. It
// gives up one that it had only if it has stopped selecting a source that is still there.
func (c *Config) SourcesFor(s *Sink, numbers Numbers) (selects record.SourceSet, keeps tally.SourceBits) {
	var present, selected tally.SourceBits
	for _, r := range c.Routes() {
		if n := numbers.Of(r); n >= 0 {
			present.Add(record.Source(n))
		}
	}
	for n, r := range numbers {
		source := record.Source(n)
		isUnused := r == Route{} // a sink that takes these too needs no filter
		switch {
		case present.Has(source):
			if c.wants(s, r) {
				selected.Add(source)
			}
		case isUnused && len(s.Source) == 0, c.RoutingOf(s, r) == Routed:
			selected.Add(source)
		case s.selects(r.Source) || !c.HasSource(r.Source):
			keeps.Add(source)
		}
	}
	return selected.Set(), keeps
}

// RoutesOf returns the routes of a source: one for each path that a sink selects.
func (c *Config) RoutesOf(in *Source) (routes []Route) {
	var prefixes []string
	for _, s := range c.AllSinks() {
		if s.selects(in.Name) && !in.hasPaths() {
			return []Route{{Source: in.Name, Form: c.FormOf(in), IsOutbox: in.Type == intake.Outbox}}
		} else if s.selects(in.Name) {
			prefixes = append(prefixes, s.prefixes()...)
		}
	}
	slices.Sort(prefixes)
	prefixes = slices.Compact(prefixes)
	for _, p := range prefixes {
		under := slices.DeleteFunc(slices.Clone(prefixes), func(q string) bool { return q == p || !isUnder(q, p) })
		r := Route{Source: in.Name, Path: p, Except: strings.Join(under, " "), Form: c.FormOf(in)}
		if in.Type != intake.OTLP ||
			slices.ContainsFunc(otlp.Signals(), func(s otlp.Signal) bool { return r.Has(s.Path) }) {
			routes = append(routes, r)
		}
	}
	return routes
}

// SinksOf returns the names of the sinks that get the records of one of c's routes.
func (c *Config) SinksOf(r Route) (names []string) {
	for _, s := range c.AllSinks() {
		if c.wants(s, r) {
			names = append(names, s.Name)
		}
	}
	return names
}

// Routes returns the routes that need a number, starting with the socket's. A source that is off has
// one if a sink lists it, so that no sink's set of numbers is empty, which would mean all.
func (c *Config) Routes() []Route {
	routes := []Route{{Source: Socket}}
	for _, in := range c.AllSources() {
		routes = append(routes, c.RoutesOf(&in)...)
	}
	for _, s := range c.AllSinks() {
		if c.Handoff.IsOn() {
			routes = append(routes, s.AdoptedRoute())
		}
		for _, name := range s.Source {
			if !slices.ContainsFunc(routes, func(r Route) bool { return r.Source == name }) {
				routes = append(routes, Route{Source: name})
			}
		}
	}
	return routes
}

// StoresSources reports whether the log must store each record's route: a sink filters by source, or
// may do so after a restart while records of several sources are still waiting.
func (c *Config) StoresSources() bool {
	hasOtherSources := len(c.AllSources()) > 0 || c.Handoff.IsOn()
	return hasOtherSources || slices.ContainsFunc(c.Sinks, func(s Sink) bool { return len(s.Source) > 0 })
}

// checkRoutes checks that every source has a sink that can deliver its records. sources has their loaders.
func (c *Config) checkRoutes(l *setting.Loader, sources map[string]*setting.Loader) {
	const noSink = "no sink receives records from source %q: add it to a sink's source list, or remove one sink's list"
	l.If(!slices.ContainsFunc(c.AllSinks(), func(s *Sink) bool { return s.selects(Socket) }), "sink.source",
		noSink, Socket)
	for _, in := range c.AllSources() {
		routes := c.RoutesOf(&in)
		l.If(len(routes) == 0, "sink.source", noSink, in.Name)
		for _, s := range c.AllSinks() {
			gets := slices.ContainsFunc(routes, func(r Route) bool { return c.wants(s, r) })
			if own := sources[in.Name]; own != nil && gets {
				c.checkPair(own, &in, s)
			}
		}
	}
	routes, most := c.Routes(), len(Numbers{})
	l.If(len(routes) > most, "sink.source", "the sources and the paths that sinks select make %d routes, and the log "+
		"can tell %d apart: join sources, or select fewer and shorter paths", len(routes), most)
	loaders := l.Parts("sink")
	if len(loaders) == 0 {
		loaders = []*setting.Loader{l}
	}
	for i, s := range c.AllSinks() {
		for j, p := range s.Paths {
			prefix := s.prefixes()[j]
			if !strings.HasPrefix(p, "/") || strings.ContainsAny(p, "?*#% \t\r\n") ||
				prefix != "" && path.Clean(p) != prefix {
				loaders[i].Add("sink.paths", "%q is not a plain path like /v1/logs, which selects all under it", p)
			} else if !slices.ContainsFunc(routes, func(r Route) bool {
				return s.selects(r.Source) && isUnder(r.Path, prefix)
			}) {
				loaders[i].Add("sink.paths", "%q has no effect: none of the sink's sources takes such requests", p)
			}
		}
	}
}

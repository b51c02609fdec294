package weidasource

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
)

const (
	// maxEdges limits the fleet. Beyond it, the edge that was heard longest ago is forgotten.
	maxEdges = 10_000
	// ratePeriod is the time over which a rate is averaged.
	ratePeriod = 5 * time.Second
)

// Edge is what the hub has seen of one weir since the hub started.
type Edge struct {
	Name string
	// Connected says that the edge has a link to this hub. It is false behind a queue.
	Connected bool
	// LastContact is zero for an edge that has not been heard.
	LastContact time.Time
	// Records counts those that were confirmed, resends included, and Rate is their number per second.
	Records uint64
	Rate    float64
	// Backlog is the number of waiting records that the edge reported last, or nil.
	Backlog *uint64

	// hasSignedOff is set if the edge's last request said that it was stopping.
	hasSignedOff bool
}

// advance moves the last contact to now.
func (e *Edge) advance(now time.Time) {
	if now.After(e.LastContact) {
		e.Rate = e.rateAt(now)
		e.LastContact = now
	}
}

func (e *Edge) rateAt(now time.Time) float64 {
	return e.Rate * math.Exp(-now.Sub(e.LastContact).Seconds()/ratePeriod.Seconds())
}

// fleet is safe for concurrent use. The zero value is empty.
type fleet struct {
	mu    sync.Mutex
	edges map[string]*Edge
}

func (f *fleet) contactLocked(name string, now time.Time) *Edge {
	name = cmp.Or(name, "unnamed")
	if f.edges == nil {
		f.edges = map[string]*Edge{}
	}
	if f.edges[name] == nil {
		if len(f.edges) >= maxEdges {
			byContact := func(a, b *Edge) int { return a.LastContact.Compare(b.LastContact) }
			delete(f.edges, slices.MinFunc(slices.Collect(maps.Values(f.edges)), byContact).Name)
		}
		f.edges[name] = &Edge{Name: name}
	}
	f.edges[name].advance(now)
	return f.edges[name]
}

// heard records a request.
func (f *fleet) heard(name string, h uplink.Header, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	e := f.contactLocked(name, now)
	e.hasSignedOff = h.Leaving
	if h.Backlog > 0 {
		e.Backlog = new(h.Backlog - 1)
	}
}

// stored counts the records that were not refused, and returns their number. refused ascends.
func (f *fleet) stored(records []uplink.Record, refused uplink.Refusals, now time.Time) (n uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var e *Edge
	for i := 0; i < len(records); i++ {
		if len(refused) > 0 && refused[0].First == i {
			i += refused[0].Count - 1
			refused = refused[1:]
			continue
		}
		if e == nil || e.Name != records[i].Peer {
			e = f.contactLocked(records[i].Peer, now)
		}
		e.Records++
		e.Rate += 1 / ratePeriod.Seconds()
		n++
	}
	return n
}

// hasLeftNothing reports whether an edge without a link has stopped on purpose, with a backlog of 0. One that has only
// fallen silent may have lost its power or its network, which the operator must see. One that was heard after linksAt,
// when the links were listed, may have just connected.
func (e *Edge) hasLeftNothing(linksAt time.Time) bool {
	isEmpty := e.Backlog != nil && *e.Backlog == 0
	return e.hasSignedOff && isEmpty && e.LastContact.Before(linksAt)
}

// Fleet returns the edges that were heard or have an entry, sorted by name. With Options.ForgetStopped, it forgets an
// edge without an entry that has stopped with a backlog of 0. An autoscaled fleet replaces its machines all the time,
// whereas in a fixed fleet an edge that somebody has stopped is worth an alert.
func (s *Source) Fleet() []Edge {
	now := time.Now()
	all := map[string]Edge{}
	for _, name := range s.peers.Names() {
		all[name] = Edge{Name: name}
	}
	connected := map[string]bool{}
	for _, link := range s.runtime.Connections() {
		if !link.Dialled {
			connected[s.peers.Name(link.Peer)] = true
		}
	}
	s.fleet.mu.Lock()
	defer s.fleet.mu.Unlock()
	for name := range connected {
		s.fleet.contactLocked(name, now) // a link ends once its keep-alives stop
	}
	for name, heard := range s.fleet.edges {
		_, isListed := all[name]
		hasLeft := !connected[name] && heard.hasLeftNothing(now)
		if s.set.ForgetStopped && hasLeft && !isListed {
			delete(s.fleet.edges, name)
			continue
		}
		e := *heard
		e.Connected = connected[name]
		e.Rate = e.rateAt(now)
		all[name] = e
	}
	return slices.SortedFunc(maps.Values(all), func(a, b Edge) int { return cmp.Compare(a.Name, b.Name) })
}

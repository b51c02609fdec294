package intake

import (
	"slices"
	"sync"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// Downstream is what a hub needs to know about its own sinks. It is safe for concurrent use.
type Downstream struct {
	mu    sync.Mutex
	hops  []string
	sinks map[string]sinks.Abilities
}

// Add notes a sink that was opened for the log with that instance id.
func (d *Downstream) Add(name string, able sinks.Abilities, instance uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	hop := uplink.Hop(able.Identity, instance)
	if able.Forwards && !slices.Contains(d.hops, hop) {
		d.hops = append(d.hops, hop)
	}
	if d.sinks == nil {
		d.sinks = map[string]sinks.Abilities{}
	}
	d.sinks[name] = able
}

// Hops implements weidasource.Downstream.
func (d *Downstream) Hops() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hops
}

// NeedsOrder implements weidasource.Downstream. It asks only about plain records, because edges always keep stored
// requests and metrics in order.
func (d *Downstream) NeedsOrder() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, able := range d.sinks {
		ordersLines := able.Stream != nil && able.Stream(new(record.Record)).Ordered
		nextHubAsks := able.NeedsOrder != nil && able.NeedsOrder()
		if ordersLines || nextHubAsks {
			return true
		}
	}
	return false
}

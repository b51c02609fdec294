package replay

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func (r *rig) storeFrom(source record.Source, n int) []record.Record {
	return r.storePayloads(source, slices.Repeat([][]byte{[]byte("x")}, n)...)
}

// storePayloads stores records without confirming them, and lets a second pass.
func (r *rig) storePayloads(source record.Source, payloads ...[]byte) []record.Record {
	ticket, err := r.log.Shards()[0].AppendFrom(source, record.Durable, payloads...)
	r.must(err)
	r.must(ticket.Wait())
	records := make([]record.Record, len(payloads))
	for i, payload := range payloads {
		address, index := ticket.Coordinate(i)
		records[i].ID = record.ComputeID(address, index, payload)
	}
	advance(time.Second)
	return records
}

func TestAReplaySendsOnlyTheRecordsOfItsRoutes(t *testing.T) {
	withRig(t, func(r *rig) {
		r.opts.Sources = true
		r.start()
		ours, unrouted := r.storeFrom(0, 1), r.storeFrom(1, 2)
		r.storeFrom(2, 3)
		routes := config.FirstNumbers()
		table := map[config.Route]config.Routing{routes[1]: config.Unrouted, routes[2]: config.Elsewhere}
		o := Options{Data: r.disk, Path: r.path}
		o.Routing = func(route config.Route) config.Routing { return table[route] }

		plan := r.plan(o)
		r.want(plan, "", ours)
		if len(plan.Unrouted) != 1 || plan.Unrouted[routes[1].Source] != 2 || len(plan.Unproven) > 0 {
			r.Errorf("unrouted: %v, unproven: %v", plan.Unrouted, plan.Unproven)
		}
		for _, name := range []string{routes[1].Source, AllSources} {
			o.Included = []string{name}
			r.want(r.plan(o), "", ours, unrouted)
		}
		o.Included = []string{"misspelled"}
		if _, err := NewPlan(r.Context(), o); !errors.Is(err, ErrNoSuchSource) {
			r.Errorf("got %v", err)
		}
	})
}

// The sink is added after the first record, takes source 0, gains source 1, and is about to gain source 2.
func TestAReplaySkipsWhatASinkGainedLater(t *testing.T) {
	for _, hasGaps := range []bool{false, true} {
		withRig(t, func(r *rig) {
			r.opts.Sources = true
			r.start()
			end := func() wab.Position { return r.log.Shards()[0].Stats().Committed }
			backfill := r.storeFrom(1, 1)
			counted := tally.Tally{Since: uint64(time.Now().Unix())}
			former, notYetRouted := r.storeFrom(0, 2), r.storeFrom(1, 3)
			counted.Rerouted = end()
			latest := r.storeFrom(1, 4)
			counted.From = end()
			counted.At = end()
			counted.Total[tally.Passed] = 5
			counted.Total[tally.Expired] = 1
			if hasGaps {
				counted.Gaps = 1
			}
			cursor := cursorfile.State{Next: end(), Note: counted.Note()}
			cursor.Routes = []cursorfile.Route{{Source: 0}, {Source: 1}}
			r.storeFrom(2, 5)

			everything := func(config.Route) config.Routing { return config.Routed }
			o := Options{Data: r.disk, Path: r.path, Sink: "api", Routing: everything}
			plan, err := selectRecords(r.Context(), o)
			r.must(err)
			plan.shards[0].past = pastRoutesOf(cursor)
			plan.findGained(r.Context())
			plan.countDoubtful(r.Context(), plan.shards[0])

			sent := slices.Concat(backfill, former, latest)
			want := "gained [0 3 5], unproven [2 1 0]"
			if hasGaps { // the count then proves nothing
				sent = append(sent, notYetRouted...)
				want = "gained [0 0 5], unproven [2 4 0]"
			}
			r.want(plan, "", sent)
			var gained, unproven []uint64
			for _, route := range plan.Numbers[:3] {
				gained = append(gained, plan.Gained[routeName(route)])
				unproven = append(unproven, plan.Unproven[routeName(route)])
			}
			if got := fmt.Sprintf("gained %v, unproven %v", gained, unproven); got != want {
				r.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

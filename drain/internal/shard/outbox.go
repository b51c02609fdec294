package shard

import (
	"slices"
	"sort"

	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// outbox has the sub-batches of a shard. Only its own methods change the list, and none of its sub-batches is empty.
type outbox struct {
	all      []*subBatch // in the order of their first records
	ofLane   map[*lane.Lane]int
	spilling map[*lane.Lane]int
}

func newOutbox() *outbox {
	return &outbox{ofLane: map[*lane.Lane]int{}, spilling: map[*lane.Lane]int{}}
}

// add puts p in its place, unless it is empty.
func (o *outbox) add(p *subBatch) {
	if p.Len() == 0 {
		return
	}
	i := sort.Search(len(o.all), func(i int) bool { return p.Start().Before(o.all[i].Start()) })
	o.all = slices.Insert(o.all, i, p)
	p.batch.Retain()
	o.count(p, 1)
}

// replace removes p, and adds the others.
func (o *outbox) replace(p *subBatch, others ...*subBatch) {
	if i := slices.Index(o.all, p); i >= 0 {
		o.all = slices.Delete(o.all, i, i+1)
		p.batch.Release()
		o.count(p, -1)
	}
	for _, q := range others {
		o.add(q)
	}
}

func (o *outbox) count(p *subBatch, change int) {
	o.ofLane[p.lane] += change
	if p.spilling() {
		o.spilling[p.lane] += change
	}
}

func (o *outbox) empty() bool { return len(o.all) == 0 }

func (o *outbox) hasLane(l *lane.Lane) bool { return o.ofLane[l] > 0 }

func (o *outbox) isSpilling(l *lane.Lane) bool { return o.spilling[l] > 0 }

// oldestOf returns the oldest unanswered sub-batch of l, or nil.
func (o *outbox) oldestOf(l *lane.Lane) *subBatch {
	if !o.hasLane(l) {
		return nil
	}
	for _, p := range o.all {
		if p.lane == l && p.unanswered() {
			return p
		}
	}
	return nil
}

// inStage returns a new list of the sub-batches in a stage.
func (o *outbox) inStage(st stage) (some []*subBatch) {
	for _, p := range o.all {
		if p.stage == st {
			some = append(some, p)
		}
	}
	return some
}

// hanging returns a new list of the ready sub-batches whose last attempt has hung.
func (o *outbox) hanging() (some []*subBatch) {
	for _, p := range o.all {
		if p.hung && p.stage == ready {
			some = append(some, p)
		}
	}
	return some
}

func (o *outbox) hasStage(st stage) bool {
	return slices.ContainsFunc(o.all, func(p *subBatch) bool { return p.stage == st })
}

func (o *outbox) records() (n int) {
	for _, p := range o.all {
		n += p.Len()
	}
	return n
}

// recordAt returns the record at a position, or nil.
func (o *outbox) recordAt(at wab.Position) *record.Record {
	for _, p := range o.all {
		if rest := tally.Ranges(p.Spans).After(at); len(rest) > 0 && rest[0].From == at {
			return &p.Records[p.Len()-len(rest)]
		}
	}
	return nil
}

package account

import (
	"path"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Places is like Place for many records. Parsing an address is slow, so it remembers the last one. The zero value is
// ready to use.
type Places struct {
	address string
	shard   int
	name    segfile.Name
	ok      bool
}

// Of returns the shard and the position of a record.
func (p *Places) Of(c *record.Coordinate) (shard int, pos wab.Position, ok bool) {
	if c.Segment != p.address {
		p.address = c.Segment
		p.shard, pos, p.ok = Place(c.Segment, 0)
		p.name, _ = segfile.ParseName(path.Base(c.Segment))
		p.name.Number = pos.Segment
	}
	return p.shard, wab.Position{Segment: p.name.Number, Index: c.Index}, p.ok
}

// Run returns the run of the log that wrote the last record given to Of.
func (p *Places) Run() uint64 { return p.name.Run }

package inventory

import (
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/engine/sinkplan"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// Plan is a valid configuration that fits its data directory. Startup and reload apply it, and config
// check prints its effects.
type Plan struct {
	config.Update
	// Numbers has a number for each route. Routes.Fresh has those that differ from the stored ones.
	Numbers config.Numbers
	Routes  sinkplan.Routes

	// NewKeys are the keys that a reload brings, or nil if they stay.
	NewKeys [][]byte
	// MissingKeys are those that a start lacks, with the files that begin with them. Their records wait.
	MissingKeys datadir.Uses
	// KeysUnread says why the keys or their uses could not be read. The plan holds nevertheless.
	KeysUnread error
}

// Running is the state of a daemon before a reload.
type Running struct {
	Config config.Config
	Keys   Keyring
}

// NewPlan works out what weir runs if it is given next. running is nil for a start. It changes nothing in the
// data directory.
func NewPlan(data vfs.FS, codec *segment.Codec, running *Running, next config.Config) (*Plan, error) {
	p := &Plan{Update: config.Update{Config: next}}
	if running == nil {
		p.MissingKeys, p.KeysUnread = datadir.Keys(data, codec, datadir.FirstGroup)
	} else {
		if err := p.planKeys(data, codec, running); err != nil {
			return nil, err
		}
		update, err := running.Config.UpdateTo(next)
		if err != nil {
			return nil, err
		}
		p.Update = update
	}
	stored, err := ReadNumbers(p.Config.WAB.Dir)
	if err != nil {
		return nil, err
	}
	p.Numbers, err = Renumber(data, &p.Config, codec, stored)
	if err != nil {
		return nil, err
	}
	for n, route := range p.Numbers {
		if route != stored[n] {
			p.Routes.Fresh.Add(record.Source(n))
		}
		if route == (config.Route{}) {
			p.Routes.Unused.Add(record.Source(n))
		}
		if route.IsOutbox || route.IsAdopted() {
			p.Routes.Copies.Add(record.Source(n))
		}
	}
	return p, nil
}

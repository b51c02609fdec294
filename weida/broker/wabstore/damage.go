package wabstore

import (
	"path"
	"slices"
	"sync"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/wallog"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/weida/internal/backlog"
)

// damageList has the damage that the log has skipped since it was opened. It is safe for concurrent use.
type damageList struct {
	mu  sync.Mutex
	all []backlog.Damage
	// torn has the names of the writes that were cut short, and so never confirmed. Only the recovery that first finds
	// one knows that. A reader takes it for damage.
	torn map[string]bool
}

// recall notes the torn writes that earlier runs have found. Call it before the log is read.
func (l *damageList) recall(reports []quarantine.Report) {
	for _, r := range reports {
		if wallog.Torn(r.Damage) {
			l.add(r.Damage)
		}
	}
}

// observe returns o with a callback that fills the list.
func (l *damageList) observe(o wab.Observer) wab.Observer {
	next := o.Skipping
	o.Skipping = func(shard int, d segfile.Damage) {
		l.add(d)
		if next != nil {
			next(shard, d)
		}
	}
	return o
}

func (l *damageList) add(d segfile.Damage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if wallog.Torn(d) {
		l.torn[d.Name()] = true
	}
	if d.Unreadable || d.Lost == 0 || l.torn[d.Name()] { // no record is known or suspected to be gone
		return
	}
	name, _ := segfile.ParseName(path.Base(d.Segment)) // the log made it
	from := backlog.Pos{Segment: name.Number, Index: d.FirstIndex}
	if !slices.ContainsFunc(l.all, func(known backlog.Damage) bool { return known.From == from }) {
		l.all = append(l.all, backlog.Damage{From: from, Records: uint64(max(d.Lost, 0))})
	}
}

func (l *damageList) get() []backlog.Damage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all // add only appends
}

package wabstore

import (
	"path"
	"slices"
	"sync"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/weida/internal/backlog"
)

// damageList has the damage that the log has skipped since it was opened. It is safe for concurrent use.
type damageList struct {
	mu  sync.Mutex
	all []backlog.Damage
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
	if d.Unreadable || d.Lost == 0 { // no record is known or suspected to be gone
		return
	}
	name, _ := segfile.ParseName(path.Base(d.Segment)) // the log made it
	from := backlog.Pos{Segment: name.Number, Index: d.FirstIndex}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.ContainsFunc(l.all, func(known backlog.Damage) bool { return known.From == from }) {
		l.all = append(l.all, backlog.Damage{From: from, Records: uint64(max(d.Lost, 0))})
	}
}

func (l *damageList) get() []backlog.Damage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all // add only appends
}

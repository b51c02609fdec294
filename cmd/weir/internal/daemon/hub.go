package daemon

import (
	"cmp"
	"errors"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/weidasource"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
)

// hub is a weida source.
type hub struct {
	name     string
	consumes bool
	*weidasource.Source
}

func (i *intake) openHub(in config.Source, to *wab.Log, route func(path string) sources.Log, log *slog.Logger) error {
	e := i.addEntrance(in.Name, in.Type, log)
	s, err := weidasource.New(in.Weida, weidasource.Hub{
		Name: in.Name, Log: to.Writable()[0], Data: i.data, MaxBytes: to.MaxBytes, Downstream: &i.downstream,
		Route: route, Logger: i.unlimited,
		Trouble: func(reason string) { // nothing is lost: the edge or the queue keeps what is not taken
			log.Warn("records of other weirs are not being taken", "source", in.Name, "error", reason)
			e.note(reason, true, time.Now())
		},
	})
	if err != nil {
		return err
	}
	e.hub = s
	e.listen = cmp.Or(strings.Join(slices.Concat(in.Weida.Listen, in.Weida.WebListen), " "), "a queue")
	i.all = append(i.all, s)
	i.hubs = append(i.hubs, hub{name: in.Name, consumes: in.Weida.URL != "", Source: s})
	log.Info("accepting records over weida", "url", strings.Join(s.URLs(), ","), "key", s.Key(), "source", in.Name)
	return nil
}

// reloadHubs applies the peers of cfg. It reads their CA files again, even if no key has changed.
func (i *intake) reloadHubs(cfg config.Config) error {
	var errs []error
	for _, in := range cfg.AllSources() {
		for _, h := range i.hubs {
			if h.name == in.Name {
				errs = append(errs, h.Reload(in.Weida))
			}
		}
	}
	return errors.Join(errs...)
}

func (i *intake) hubStates() (all []admin.Hub) {
	for _, h := range i.hubs {
		state := admin.Hub{
			Source: h.name, Key: h.Key(), URL: strings.Join(h.URLs(), ","), Consumes: h.consumes, Edges: []admin.Edge{},
		}
		if since, why := h.CutOff(time.Now()); why != nil {
			state.CutOff = sinks.CleanReason(why.Error())
			state.CutOffSince = since
		}
		for _, e := range h.Fleet() {
			state.Edges = append(state.Edges, admin.Edge(e))
		}
		for _, r := range h.Peers().Refused(time.Now()) {
			r.Reason = sinks.CleanReason(r.Reason)
			state.Refused = append(state.Refused, admin.RefusedPeer(r))
		}
		for _, k := range h.SharedKeys() {
			state.SharedKeys = append(state.SharedKeys, admin.SharedKey(k))
		}
		slices.SortStableFunc(state.Edges, func(a, b admin.Edge) int { return cmp.Compare(concern(b), concern(a)) })
		all = append(all, state)
	}
	return all
}

// concern ranks an edge for an operator who sees only the first few.
func concern(e admin.Edge) uint64 {
	switch {
	case !e.Connected:
		return math.MaxUint64
	case e.Backlog != nil:
		return *e.Backlog
	}
	return 0
}

// tellBacklog lets a sink report to its hub how many records wait here.
func (v *delivery) tellBacklog(records uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if tell := sinks.AbilitiesOf(v.sink).Backlog; tell != nil {
		tell(records)
	}
}

package intake

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sources/weidasource"
)

// hub is a weida source.
type hub struct {
	name     string
	consumes bool
	*weidasource.Source
}

// groupOfHubs returns what the weida sources among all share, or nil unless there are several.
func groupOfHubs(all []Source) *weidasource.Group {
	hubs := 0
	for _, in := range all {
		if in.Type == Weida {
			hubs++
		}
	}
	if hubs < 2 {
		return nil
	}
	return new(weidasource.Group)
}

func openHub(h host, o weidasource.Options) (opened, error) {
	i := h.intake
	s, err := weidasource.New(o, weidasource.Hub{
		Name: h.Name, Log: i.Log.Writable()[0], Data: i.Data, Downstream: &i.Downstream, Backlog: i.Backlog,
		MaxBytes: i.Log.MaxBytes, UsedBytes: i.Log.UsedBytes,
		Route: h.Route, Group: i.hubGroup, Sinks: h.Sinks, Logger: i.Unlimited,
		Trouble: func(reason string) { // nothing is lost: the edge or the queue keeps what is not taken
			i.Logger.Warn("records of other weirs are not being taken", "source", h.Name, "error", reason)
			h.entrance.note(reason, true, time.Now())
		},
	})
	if err != nil {
		return opened{}, err
	}
	i.hubs = append(i.hubs, hub{name: h.Name, consumes: o.URL != "", Source: s})
	i.Logger.Info("accepting records over weida", "url", strings.Join(s.URLs(), ","), "key", s.Key(), "source", h.Name)
	listen := cmp.Or(strings.Join(slices.Concat(o.Listen, o.WebListen), " "), "a queue")
	return opened{source: s, listen: listen, work: s.Work, count: func(st *admin.SourceState) {
		n := s.Stats()
		st.Records = n.Records
		st.HTTPSource = admin.HTTPSource{Connections: n.Connections, Stored: n.Stored, Refused: n.Refused, Busy: n.Postponed}
	}}, nil
}

// ReloadHubs applies the peers of the hubs among all. It reads their CA files again, even if no key has changed.
func (i *Intake) ReloadHubs(all []Source) error {
	var errs []error
	for _, in := range all {
		o, isHub := in.Options.(*weidasource.Options)
		for _, h := range i.hubs {
			if isHub && h.name == in.Name {
				errs = append(errs, h.Reload(*o))
			}
		}
	}
	return errors.Join(errs...)
}

func (i *Intake) hubStates() (all []admin.Hub) {
	for _, h := range i.hubs {
		state := admin.Hub{
			Source: h.name, Key: h.Key(), URL: strings.Join(h.URLs(), ","), Consumes: h.consumes, Edges: []admin.Edge{},
		}
		if since, why := h.CutOff(time.Now()); why != nil {
			state.CutOff = sinks.CleanReason(why.Error())
			state.CutOffSince = since
		}
		for _, e := range h.Fleet() {
			state.Edges = append(state.Edges, admin.Edge{
				Name: e.Name, Connected: e.Connected, LastContact: e.LastContact, Records: e.Records, Rate: e.Rate,
				Backlog: e.Backlog,
			})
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

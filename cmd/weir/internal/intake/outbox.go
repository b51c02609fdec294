package intake

import (
	"context"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/sources/outboxsource"
)

// outbox is an outbox source.
type outbox struct {
	name     string
	rest     func(ctx context.Context, mark *string) outboxsource.Rest
	setSinks func([]outboxsource.Sink)
}

func openOutbox(h host, o outboxsource.Options) (opened, error) {
	i := h.intake
	s, err := outboxsource.New(o, outboxsource.Host{
		Name: h.Name, Hostname: i.Hostname, Copies: h.Track(), Logger: i.Logger, StopTimeout: i.StopTimeout,
		Data: i.Data, Sinks: h.OutboxSinks, IsPaused: h.IsPaused,
	})
	if err != nil {
		return opened{}, err
	}
	i.outboxes = append(i.outboxes, outbox{name: h.Name, rest: s.Rest, setSinks: s.SetSinks})
	return opened{source: s, listen: "table " + o.Table, work: s.Work, count: func(st *admin.SourceState) {
		st.Outbox = new(s.Stats())
		st.Records = st.Outbox.ReadRows
	}}, nil
}

// OutboxRests counts the rows of each outbox up to its mark. Both maps are keyed by the names of the sources.
func (i *Intake) OutboxRests(ctx context.Context, marks map[string]*string) map[string]outboxsource.Rest {
	rests := map[string]outboxsource.Rest{}
	for _, o := range i.outboxes {
		rests[o.name] = o.rest(ctx, marks[o.name])
	}
	return rests
}

// PrepareOutboxes must be called before the sinks get the settings that sinksOf describes for each source.
func (i *Intake) PrepareOutboxes(sinksOf func(source string) []outboxsource.Sink) {
	for _, o := range i.outboxes {
		o.setSinks(sinksOf(o.name))
	}
}

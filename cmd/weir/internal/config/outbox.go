package config

import (
	"slices"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/givenurl"
	"github.com/weir-agent/weir/sources/outboxsource"
)

// outboxMemoryLimit leaves room for the program's code within 200 MiB, while an outage holds max_rows.
const outboxMemoryLimit = 160 << 20

// outbox returns the options of an outbox source, or nil for another type.
func (s *Source) outbox() *outboxsource.Options {
	o, _ := s.Options().(*outboxsource.Options)
	return o
}

// givenURL returns the zero value unless the source has a URL from a variable or a file.
func (s *Source) givenURL() givenurl.URL {
	if o := s.outbox(); o != nil {
		return o.Given
	}
	return givenurl.URL{}
}

func outboxReader(name string, o *outboxsource.Options) Reader {
	if err := o.Given.Unread; err != nil {
		return Reader{Secrets: urlFile(o.Given, "source.outbox"), Try: func() error { return err }}
	}
	r := newReader("source "+name, o.Declare, o.TryLogin)
	r.UsesEnvironment = true // pgx reads libpq's variables
	return r
}

// Outboxes returns the names of the outbox sources.
func (c *Config) Outboxes() (names []string) {
	for _, in := range c.AllSources() {
		if in.outbox() != nil {
			names = append(names, in.Name)
		}
	}
	return names
}

// OrderColumns returns the columns that an outbox source must have for the order keys of its sinks.
func (c *Config) OrderColumns(source string) (all []outboxsource.OrderColumn) {
	for _, s := range c.AllSinks() {
		if !s.selects(source) {
			continue
		}
		for _, name := range c.orderKeyOf(s).RequiredHeaders() {
			all = append(all, outboxsource.OrderColumn{Name: name, Sink: s.Name, Setting: s.drainKey("order_key")})
		}
	}
	return all
}

// checkOutboxSinks refuses the settings that give records up or reorder them, for each sink of an outbox.
func (c *Config) checkOutboxSinks(l *setting.Loader) {
	loaders := l.Parts("sink")
	if len(loaders) == 0 {
		loaders = []*setting.Loader{l}
	}
	sources := c.AllSources()
	for i, s := range c.AllSinks() {
		at := slices.IndexFunc(sources, func(in Source) bool { return in.outbox() != nil && s.selects(in.Name) })
		if at < 0 {
			continue
		}
		refuse := func(isSet bool, key, why string) {
			loaders[i].If(isSet, key, "cannot be used for sink %s, which receives the outbox source %s: %s. Remove it, "+
				"or give the outbox a sink of its own", s.Name, sources[at].Name, why)
		}
		const readAgain = "a row that is given up stays in the table, and would be read again at once"
		refuse(c.DrainOf(s).MaxAge > 0, s.drainKey("max_age"), readAgain)
		refuse(s.WhenFull == SkipOldest, "sink.when_full", readAgain)
		refuse(c.DrainOf(s).FreshFirst, s.drainKey("fresh_first"), "rows are sent from the oldest, and the newest wait "+
			"in the table")
	}
}

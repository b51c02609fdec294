package config

import (
	"fmt"
	"io"
	"net/http"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/wab/record"
)

// PrintSinksOf says, for each route, which sinks would get a record with that body. header has the headers of a request,
// or the columns of a row, and applies only to the sources that store them.
func (c *Config) PrintSinksOf(w io.Writer, body []byte, header http.Header) {
	c.printSinksOfRoute(w, Route{Source: Socket}, body, nil)
	for _, in := range c.AllSources() {
		stored := http.Header{}
		for name, values := range header {
			if in.keepsHeader(name) {
				stored[name] = values
			}
		}
		for _, r := range c.RoutesOf(&in) {
			c.printSinksOfRoute(w, r, body, stored)
		}
	}
}

// keepsHeader is storesHeader for a source of any type.
func (s *Source) keepsHeader(header string) bool {
	mayHaveAny := s.Type == intake.OTLP || s.Type == intake.Weida || s.Type == intake.Outbox
	return mayHaveAny || s.storesRequests() && s.storesHeader(header)
}

func (c *Config) printSinksOfRoute(w io.Writer, r Route, body []byte, header http.Header) {
	sample := record.Record{Payload: body, Origin: &record.Origin{
		Host: opening.HostName(c.Hostname), Source: r.Source, Request: &record.Request{Header: header},
		EventID: signing.EventID(header, func() []byte { return body }),
	}}
	fmt.Fprintf(w, "\nFrom source %s, the record would go:\n", r.Source+r.Path)
	for _, s := range c.AllSinks() {
		if !c.wants(s, r) {
			continue
		}
		isOpen := func(*record.Record) error { return nil }
		if why := s.Rules(isOpen).WhyNot(&sample); why != "" {
			fmt.Fprintf(w, "  - not to %s: %s\n", s.Name, why)
		} else {
			fmt.Fprintf(w, "  - to %s\n", s.Name)
		}
	}
}

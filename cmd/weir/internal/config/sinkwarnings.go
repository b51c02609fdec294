package config

import (
	"fmt"
	"io"
	"slices"
)

// PrintWarnings prints the ways in which the endpoint may confirm a record that it does not keep, the
// surprises and hints of s, what the translation of its URL has changed, and its proxies.
func (c *Config) PrintWarnings(w io.Writer, s *Sink) error {
	var all []string
	if o, ok := s.byType[s.Type].Options.(warner); ok {
		all = o.Warnings()
	}
	for _, text := range slices.Concat(all, c.surprises(s), c.Hints(s)) {
		if _, err := fmt.Fprintf(w, "warning: sink %s: %s\n", s.Name, text); err != nil {
			return err
		}
	}
	for _, text := range slices.Concat(s.givenURL().Notes, s.Proxies()) {
		if _, err := fmt.Fprintf(w, "sink %s: %s\n", s.Name, text); err != nil {
			return err
		}
	}
	return nil
}

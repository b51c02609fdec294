package config

import (
	"fmt"
	"io"
)

// printWarnings prints the ways in which the endpoint may confirm a record that it does not keep.
func (s *Sink) printWarnings(w io.Writer) error {
	o, ok := s.byType[s.Type].Options.(warner)
	if !ok {
		return nil
	}
	for _, text := range o.Warnings() {
		if _, err := fmt.Fprintf(w, "warning: sink %s: %s\n", s.Name, text); err != nil {
			return err
		}
	}
	return nil
}

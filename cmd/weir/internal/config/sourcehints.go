package config

import (
	"fmt"
	"io"
	"slices"
)

// SourceHints returns the settings of a source that are valid, but probably not meant so. The check and the log output
// show them. Like the Hints of a sink, they do not fail config check --strict.
func (c *Config) SourceHints(in *Source) []string {
	return slices.Concat(in.signingSecretHints(), c.unusedHeaders(in), in.givenURL().Warnings)
}

func (c *Config) printSourceHints(w io.Writer) error {
	for _, in := range c.AllSources() {
		for _, text := range c.SourceHints(&in) {
			if _, err := fmt.Fprintf(w, "warning: source %s: %s\n", in.Name, text); err != nil {
				return err
			}
		}
		for _, text := range in.givenURL().Notes {
			if _, err := fmt.Fprintf(w, "source %s: %s\n", in.Name, text); err != nil {
				return err
			}
		}
	}
	return nil
}

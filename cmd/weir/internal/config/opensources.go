package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/internal/system/unixsocket"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sources/httpsource"
)

// signsForAnyone returns a warning for each source through which a stranger can have s sign a request.
func (c *Config) signsForAnyone(s *Sink) (all []string) {
	o, isHTTP := s.byType[s.Type].Options.(*httpsink.Options)
	if !isHTTP || cmp.Or(o.SigningSecretFile, o.SigningSecretEnv) == "" {
		return nil
	}
	for _, in := range c.AllSources() {

		if !c.feeds(&in, s) || !in.isOpenToAnyone() {
			continue
		}
		settings := "token_file or ca_file"
		if in.Type == intake.HTTP {
			settings = "signing_secret_file, " + settings
		}
		all = append(all, fmt.Sprintf("it signs whatever source %s stores, and anyone who reaches that source can "+
			"send to it: set source.%s.%s, or give the sink a source list without %[1]q "+
			"(docs/guides/receive-webhooks.md)", in.Name, in.Type, settings))
	}
	return all
}

// isOpenToAnyone counts a loopback address as open, because that is where a reverse proxy sends public requests.
func (s *Source) isOpenToAnyone() bool {
	o := s.Server()
	if o == nil || cmp.Or(o.TokenFile, o.TokenEnv, o.CAFile, o.SigningSecretFile, o.SigningSecretEnv) != "" {
		return false
	}
	addresses := []string{o.Listen}
	if otlp, ok := s.Options().(*httpsource.OTLPOptions); ok {
		addresses = otlp.Listen
	}
	usesTCP := slices.ContainsFunc(addresses, func(address string) bool { return !filepath.IsAbs(address) })
	return usesTCP || o.Mode == unixsocket.ModeEverybody
}

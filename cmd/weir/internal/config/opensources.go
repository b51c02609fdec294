package config

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/system/unixsocket"
	"github.com/weir-agent/weir/sources/httpsource"
)

// checkSigning refuses each source through which a stranger could have s sign a request, unless the user allows that.
func (c *Config) checkSigning(l *setting.Loader, s *Sink) {
	secrets, signs := s.signer()
	if !signs {
		return
	}
	for _, in := range c.AllSources() {
		if !c.feeds(&in, s) || !in.isOpenToAnyone() || in.Server().AllowUnauthenticated {
			continue
		}
		settings := "token_file or ca_file"
		if in.Type == intake.HTTP {
			settings = "signing_secret_file, " + settings
		}
		l.Add("sink.http."+signing.SettingOf(secrets.from), "would sign requests from anyone who reaches source %s: set "+
			"source.%s.%s, or else source.%[2]s.allow_unauthenticated = true", in.Name, in.Type, settings)
	}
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

package config

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/sinks/httpsink"
)

// webhookSources returns the sources that verify signatures, and whose records s gets.
func (c *Config) webhookSources(s *Sink) (all []Source) {
	for _, in := range c.AllSources() {
		if _, verifies := in.verifier(); verifies && c.feeds(&in, s) {
			all = append(all, in)
		}
	}
	return all
}

// feeds reports whether s gets some records of a source.
func (c *Config) feeds(in *Source, s *Sink) bool {
	return slices.ContainsFunc(c.RoutesOf(in), func(r Route) bool { return c.wants(s, r) })
}

// webhookHints returns the defaults of s that make it treat webhooks worse than their provider would.
func (c *Config) webhookHints(s *Sink) (all []string) {
	if len(c.webhookSources(s)) == 0 {
		return nil
	}
	if c.isSerialByDefault(s) {
		all = c.serialWarnings(s, "set sink.http.concurrency, such as 32")
	}
	return all
}

// webhookSurprises is like webhookHints, for what the user has chosen and may well want.
func (c *Config) webhookSurprises(s *Sink) (all []string) {
	if key := c.serialSetting(s); key != "" && !c.isSerialByDefault(s) {
		all = c.serialWarnings(s, "change "+key+", unless you need the order")
	}
	return append(all, c.expiryWarnings(s)...)
}

// serialSetting returns the setting that makes a sink send one record at a time, or "".
func (c *Config) serialSetting(s *Sink) string {
	if s.Type != "http" || !s.oneByOne() || c.lostOrder(s) != "" {
		return ""
	}
	return c.OrderSetting(s)
}

func (c *Config) isSerialByDefault(s *Sink) bool {
	return c.serialSetting(s) == "sink.http.concurrency" && s.concurrencyInBatch() == 0
}

func (c *Config) serialWarnings(s *Sink, remedy string) []string {
	sources := c.webhookSources(s)
	if len(sources) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("it sends the webhooks of source %s one at a time, so a slow event delays all others: "+
		"%s (docs/guides/receive-webhooks.md)", sources[0].Name, remedy)}
}

// lendSecrets lets each HTTP sink without a secret renew the signatures that expire, with the secrets of their sources.
func (c *Config) lendSecrets() {
	for _, s := range c.AllSinks() {
		o, isHTTP := s.byType[s.Type].Options.(*httpsink.Options)
		if _, signs := s.signer(); !isHTTP || signs || !s.keepsRequests() {
			continue
		}
		for _, in := range c.webhookSources(s) {
			if provider, _ := in.verifier(); provider.scheme.Lifetime() > 0 && !provider.usesPipe() {
				o.Verifiers = append(o.Verifiers, signing.Verifier{Source: in.Name, Secrets: provider.from, Scheme: provider.scheme})
			}
		}
	}
}

// expiryWarnings returns a warning for each source whose signatures s forwards, and does not renew.
func (c *Config) expiryWarnings(s *Sink) (all []string) {
	if s.Type != "http" || !s.keepsRequests() {
		return nil
	}
	own, signs := s.signer()
	for _, in := range c.webhookSources(s) {
		provider, _ := in.verifier()
		lifetime := provider.scheme.Lifetime()
		isRenewed := !provider.usesPipe()
		if signs {
			isRenewed = own.scheme == provider.scheme
		}
		if lifetime == 0 || isRenewed || !in.storesRequests() {
			continue
		}
		all = append(all, fmt.Sprintf("the signatures of source %s expire after %s, and the sink does not renew them, "+
			"so an application that checks them refuses a delayed event: set sink.http.signing_scheme = %q and "+
			"signing_secret_file (docs/guides/receive-webhooks.md)",
			in.Name, units.FormatDuration(lifetime), cmp.Or(in.Server().SigningScheme, signing.Standard)))
	}
	return all
}

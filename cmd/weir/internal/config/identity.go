package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/weir-agent/weir/engine/sinkplan"
	"github.com/weir-agent/weir/internal/setting"
)

// Destination says where the records of s go: the label that the user has set, or else its type and the target that the
// status shows. It has no secret, so it may be printed, and compared with the destination of a sink of another weir.
func (s *Sink) Destination() string {
	if s.Label != "" {
		return s.Label
	}
	return strings.TrimSpace(s.Type + " " + s.Target())
}

// Traits returns what the data directory with that id remembers of s.
func (s *Sink) Traits(instance uint64) sinkplan.Traits {
	sources := slices.Compact(slices.Sorted(slices.Values(s.Source)))
	paths := slices.Compact(slices.Sorted(slices.Values(s.prefixes())))
	selection := digest("%d %q %q", instance, sources, paths)
	if rules := s.Rules(nil).ID(); rules != 0 {
		selection = digest("%s %d", selection, rules)
	}
	return sinkplan.Traits{Target: s.TargetDigest(instance), Selection: selection, MaySkip: s.WhenFull == SkipOldest}
}

// TargetDigest identifies the destination of s, so that weir can recognize the sink under another name. Unlike
// Destination, it also tells apart two URLs that differ only in a hidden token. instance is the id of the data
// directory, which keeps the digests of two directories from being compared.
//
// No password goes into the digest, because a weak one could be guessed from it. A sink is also the same sink after its
// password has changed.
func (s *Sink) TargetDigest(instance uint64) string {
	if s.Label != "" {
		return digest("%d %q", instance, s.Destination())
	}
	return digest("%d %q %q %q", instance, s.Type, s.Target(), s.pathAndQuery())
}

func digest(format string, args ...any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, format, args...))
	return hex.EncodeToString(sum[:16])
}

// pathAndQuery returns the parts of an HTTP URL that Target may hide. Two webhooks often differ only in a long random
// token there.
func (s *Sink) pathAndQuery() string {
	text, _ := setting.ValueOf[string](s.byType[s.Type].Options, "url")
	u, err := url.Parse(text)
	if err != nil || s.Type != "http" && s.Type != "otlp" {
		return ""
	}
	query := u.Query()
	maps.DeleteFunc(query, func(name string, _ []string) bool {
		name = strings.ToLower(name)
		return name == "p" || strings.Contains(name, "pass") || strings.Contains(name, "pwd")
	})
	return u.EscapedPath() + "?" + query.Encode()
}

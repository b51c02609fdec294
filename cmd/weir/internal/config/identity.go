package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/url"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
)

// TargetDigest identifies the type and the destination of s, so that weir can recognize the sink under another name.
// instance is the id of the data directory, which keeps the digests of two directories from being compared.
//
// No password goes into the digest, because a weak one could be guessed from it. A sink is also the same sink after its
// password has changed.
func (s *Sink) TargetDigest(instance uint64) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %q %q %q", instance, s.Type, s.Target(), s.pathAndQuery()))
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

// Package pgurl turns a PostgreSQL URL, its password and its TLS files into the configuration of a connection. The
// PostgreSQL sink and the outbox source share it, so that a URL means the same for both.
package pgurl

import (
	"net/url"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
)

// Login has the settings with which weir connects to a server.
type Login struct {
	URL      string
	Password secret.Source
	TLS      secret.TLS
	// ConnectTimeout applies to each host.
	ConnectTimeout time.Duration
}

// CheckOptions refuses the parts of a URL for which the section has settings of its own. It never quotes the URL in an
// error, because it may contain a password.
func CheckOptions(f *setting.Faults, section string, u *url.URL) {
	f.If(u.Fragment != "", "url", "has a fragment (#)")
	for key, own := range map[string]string{
		"sslrootcert": "ca_file", "sslcert": "cert_file", "sslkey": "key_file",
		"connect_timeout": "connect_timeout",
	} {
		if u.Query().Has(key) {
			f.Add("url", "contains %s: use %s.%s", key, section, own)
		}
	}
}

// CheckTLS refuses a URL that allows a connection without TLS, although caFile asks to verify the server.
func CheckTLS(f *setting.Faults, u *url.URL, caFile string) {
	for _, mode := range u.Query()["sslmode"] {
		requiresTLS := mode == "" || mode == "require" || mode == "verify-ca" || mode == "verify-full"
		f.If(caFile != "" && !requiresTLS, "ca_file", "is set, but the sslmode of the URL allows plain text: remove "+
			"sslmode from the URL, or remove ca_file")
	}
}

// Parse parses a URL that may list several comma-separated hosts, which net/url does not always
// accept. It keeps only the first host.
func Parse(text string) (*url.URL, error) {
	scheme, rest, ok := strings.Cut(text, "://")
	if !ok {
		return url.Parse(text)
	}
	end := strings.IndexAny(rest, "/?#")
	if end < 0 {
		end = len(rest)
	}
	user, hosts := "", rest[:end]
	if at := strings.LastIndex(hosts, "@"); at >= 0 {
		user, hosts = hosts[:at+1], hosts[at+1:]
	}
	first, _, _ := strings.Cut(hosts, ",")
	return url.Parse(scheme + "://" + user + first + rest[end:])
}

package httpsink

import (
	"net/url"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
)

// The values of Options.OAuthClientCert.
const (
	certAuto   = "auto"
	certAlways = "always"
	certNever  = "never"
)

func (o *Options) declareTokenRequest(s *setting.Section) {
	s.Map("oauth_params", &o.OAuthParams, "Further parameters of the OAuth 2 token request, such as resource, as a "+
		"table. Values are never printed.").Secret()
	s.Choice("oauth_client_cert", &o.OAuthClientCert, "Whether the token request presents cert_file: auto (if its "+
		"host name is that of url, and the endpoint does not refuse it), always or never.",
		certAuto, certAlways, certNever)
}

func (s *settings) checkTokenRequest(f *setting.Faults) {
	f.If(len(s.OAuthParams) > 0 && !s.OAuth.Set(), "oauth_params", "needs oauth_token_url")
	for _, name := range []string{"audience", "client_id", "client_secret", "scope"} {
		_, isSet := s.OAuthParams[name]
		key := "oauth_" + name
		if name == "client_secret" {
			key += "_file"
		}
		f.If(isSet, "oauth_params", "%s has its own setting: use %s", name, key)
	}
	f.If(s.OAuthClientCert == certAlways && (s.CertFile == "" || !s.OAuth.Set()), "oauth_client_cert",
		"needs cert_file and oauth_token_url")
}

// tokenRequestHasCert reports whether the token endpoint gets the client certificate. Another host gets it only on
// request, because it may refuse a certificate that it does not know.
func (s *settings) tokenRequestHasCert() bool {
	if s.OAuthClientCert != certAuto {
		return s.OAuthClientCert == certAlways
	}
	to, err := url.Parse(s.OAuth.TokenURL)
	return err == nil && s.url != nil && strings.EqualFold(to.Hostname(), s.url.Hostname())
}

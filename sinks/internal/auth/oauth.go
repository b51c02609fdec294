// Package auth gets the credentials of hosted services: OAuth 2 tokens and AWS keys. Its errors are a
// *setup.ConfigError if an operator must act.
package auth

import (
	"context"
	"fmt"
	"net/url"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/sinks/setup"
)

// fetchTimeout bounds one request for credentials. It is below the sinks' default timeouts.
const fetchTimeout = 20 * time.Second

// renewalPause is the least time between two new tokens while a server refuses them all.
const renewalPause = 5 * time.Minute

// OAuth configures the client credentials grant of RFC 6749, section 4.4.
type OAuth struct {
	TokenURL, ClientID    string
	SecretFile, SecretEnv string
	Scope, Audience       string
}

// Declare declares the settings oauth_*.
func (o *OAuth) Declare(s *setting.Section) {
	s.Text("oauth_token_url", &o.TokenURL, "", "OAuth 2 token endpoint, for the client credentials grant.").Address()
	s.Text("oauth_client_id", &o.ClientID, "", "OAuth 2 client id.")
	secret.Declare(s, "oauth_client_secret", "the OAuth 2 client secret", &o.SecretFile, &o.SecretEnv)
	s.Text("oauth_scope", &o.Scope, "", "OAuth 2 scopes, separated by spaces.")
	s.Text("oauth_audience", &o.Audience, "", "OAuth 2 audience parameter, which some token endpoints require.")
}

// Set reports whether any setting is made.
func (o OAuth) Set() bool { return o != OAuth{} }

func (o OAuth) secret() secret.Text { return secret.Text{File: o.SecretFile, Env: o.SecretEnv} }

// Check validates the settings and adds any errors to f.
func (o OAuth) Check(f *setting.Faults) {
	if !o.Set() {
		return
	}
	u, err := url.Parse(o.TokenURL)
	f.If(err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http", "oauth_token_url",
		"must be a URL like https://login.example.com/oauth2/token")
	f.If(o.ClientID == "", "oauth_client_id", "is required with oauth_token_url")
	f.If(!o.secret().Set(), "oauth_client_secret_file", "or oauth_client_secret_env is required with oauth_token_url")
	o.secret().Check(f, "oauth_client_secret")
}

// Tokens fetches and caches tokens. It is safe for concurrent use.
type Tokens struct {
	opts     OAuth
	section  string
	extra    *Extra
	conns    *setup.Conns
	fetching chan struct{} // a lock that a context can interrupt
	current  atomic.Pointer[oauth2.Token]
	// droppedAt is when a refused token was last dropped, or nil if a token has been accepted since.
	droppedAt atomic.Pointer[time.Time]
	// style is where the provider wants the secret, once it has issued a token. fetching guards it.
	style oauth2.AuthStyle
	// certWorks means that a request with the certificate has got a token. Such a token may be bound to the
	// certificate, so a broken connection must not lead to one that is not. fetching guards it.
	certWorks bool
}

// Tokens returns a source of tokens that connects through conns, and trusts the authorities in caFile
// beside the system's. It checks that the secret can be read.
func (o OAuth) Tokens(section, caFile string, conns *setup.Conns) (*Tokens, error) {
	return NewTokens(o, section, Extra{TLS: secret.TLS{CAFile: caFile}}, conns)
}

// Extra is what a token request may have beyond the settings that all sinks share.
type Extra struct {
	TLS    secret.TLS
	Params map[string]string
	// CertOptional has a request repeated without the client certificate, if the endpoint may have refused that.
	CertOptional bool
}

// NewTokens is like OAuth.Tokens, with a client certificate or further parameters.
func NewTokens(o OAuth, section string, extra Extra, conns *setup.Conns) (*Tokens, error) {
	t := &Tokens{opts: o, section: section, extra: &extra, conns: conns, fetching: make(chan struct{}, 1)}
	_, err := t.secret()
	return t, err
}

func (t *Tokens) secret() (string, error) {
	secret, err := t.opts.secret().Read()
	if err != nil {
		return "", &setup.ConfigError{Section: t.section, Err: fmt.Errorf("oauth_client_secret_file: %w", err)}
	}
	return secret, nil
}

// Get returns a token that has not expired, and whether it was fetched for this call.
func (t *Tokens) Get(ctx context.Context) (token string, fresh bool, err error) {
	if c := t.current.Load(); c.Valid() {
		return c.AccessToken, false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	select {
	case t.fetching <- struct{}{}:
	case <-ctx.Done():
		return "", false, fmt.Errorf("get an OAuth token: %w", ctx.Err())
	}
	defer func() { <-t.fetching }()
	c := t.current.Load()
	if !c.Valid() {
		if c, err = t.fetch(ctx); err != nil {
			return "", false, err
		}
		t.current.Store(c)
	}
	return c.AccessToken, true, nil
}

// Refused notes that a server has refused token, and reports whether Get will return another one. If the last
// new token has not helped, this one is kept for a while: providers limit or bill the tokens that they issue.
func (t *Tokens) Refused(token string) (dropped bool) {
	c := t.current.Load()
	if c == nil || c.AccessToken != token {
		return true
	}
	if at := t.droppedAt.Load(); at != nil && time.Since(*at) < renewalPause {
		return t.current.Load() != c // another request may just have dropped it
	}
	t.Forget(token)
	return true
}

// IsCurrent reports whether token has not been dropped or replaced.
func IsCurrent(t *Tokens, token string) bool {
	c := t.current.Load()
	return c != nil && c.AccessToken == token
}

// Forget drops a token, if it is the current one.
func (t *Tokens) Forget(token string) {
	c := t.current.Load()
	if c == nil || c.AccessToken != token {
		return
	}
	dropped := t.current.CompareAndSwap(c, nil)
	if dropped {
		t.droppedAt.Store(new(time.Now()))
	}
}

// Reset makes the next Get fetch a token, even during the pause after a refusal.
func (t *Tokens) Reset() {
	t.current.Store(nil)
	t.droppedAt.Store(nil)
}

// Accepted notes that a server has accepted a token.
func (t *Tokens) Accepted() { t.droppedAt.Store(nil) }

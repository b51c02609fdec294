package auth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/explain"
	"github.com/weir-agent/weir/sinks/setup"
)

// maxFirstErrorBytes leaves room for the second error in a reason.
const maxFirstErrorBytes = 100

// fetch asks for a token, with the client certificate if there is one, and if necessary without it.
func (t *Tokens) fetch(ctx context.Context) (*oauth2.Token, error) {
	secret, err := t.secret()
	if err != nil {
		return nil, err
	}
	config, err := t.tlsConfig()
	if err != nil {
		return nil, &setup.ConfigError{Section: t.section, Err: err}
	}
	token, failures := t.request(ctx, config, secret)
	if token != nil {
		t.certWorks = true
		return token, nil
	}
	if t.extra.CertOptional && !t.certWorks && mayRefuseCert(failures[0]) {
		anonymous := config.Clone()
		anonymous.Certificates = nil
		token, later := t.request(ctx, anonymous, secret)
		if token != nil {
			return token, nil
		}
		if gotFurther := !mayRefuseCert(later[0]); gotFurther {
			failures = later
		}
	}
	return nil, t.refusal(failures[0], failures[len(failures)-1], secret)
}

// mayRefuseCert reports whether a request failed before it reached the OAuth server. With TLS 1.3, a refusal can look
// like any broken connection. A proxy such as nginx completes the handshake, and answers with an error page.
func mayRefuseCert(err error) bool {
	e, answered := errors.AsType[*oauth2.RetrieveError](err)
	return !answered || e.ErrorCode == "" && !isTemporary(e.Response.StatusCode)
}

func isTemporary(status int) bool {
	return status >= 500 || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
}

// request returns a token, or the error of each try. Until a token has been issued, it sends the secret in a header
// and, if that fails, in the body. The library can do that too, but reports only the second error.
func (t *Tokens) request(ctx context.Context, config *tls.Config, secret string) (*oauth2.Token, []error) {
	ctx = context.WithValue(ctx, oauth2.HTTPClient, t.client(config))
	styles := []oauth2.AuthStyle{t.style}
	if t.style == oauth2.AuthStyleAutoDetect {
		styles = []oauth2.AuthStyle{oauth2.AuthStyleInHeader, oauth2.AuthStyleInParams}
	}
	var failures []error
	for _, style := range styles {
		token, err := t.grant(secret, style).Token(ctx)
		if err == nil {
			t.style = style
			return token, nil
		}
		failures = append(failures, err)
	}
	return nil, failures
}

func (t *Tokens) grant(secret string, style oauth2.AuthStyle) *clientcredentials.Config {
	params := url.Values{}
	for name, value := range t.extra.Params {
		params.Set(name, value)
	}
	if t.opts.Audience != "" {
		params.Set("audience", t.opts.Audience)
	}
	return &clientcredentials.Config{
		ClientID: t.opts.ClientID, ClientSecret: secret, TokenURL: t.opts.TokenURL, AuthStyle: style,
		Scopes: strings.Fields(t.opts.Scope), EndpointParams: params,
	}
}

// refusal returns the error of a fetch. The last failure decides whether an operator must act.
func (t *Tokens) refusal(first, last error, secret string) error {
	text := t.describe(last, secret)
	if other := t.describe(first, secret); other != text {
		other = strings.ToValidUTF8(other[:min(len(other), maxFirstErrorBytes)], "")
		text = other + "; with the secret in the body: " + text
	}
	e, answered := errors.AsType[*oauth2.RetrieveError](last)
	if !answered {
		return errors.New("get an OAuth token: " + text)
	}
	err := errors.New("oauth_token_url: " + text)
	if isTemporary(e.Response.StatusCode) {
		return err
	}
	return &setup.ConfigError{Section: t.section, Err: err}
}

// describe returns the cause of one failed request, without the secret in any form that was sent.
func (t *Tokens) describe(err error, secret string) string {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // omit the URL
	}
	var text string
	e, answered := errors.AsType[*oauth2.RetrieveError](err)
	switch {
	case !answered:
		text = explain.Error(err, t.section)
	case e.ErrorCode != "":
		text = fmt.Sprintf("HTTP %d %s %s", e.Response.StatusCode, e.ErrorCode, e.ErrorDescription)
	default:
		text = explain.Response(e.Response, e.Body)
	}
	escaped := url.QueryEscape(secret)
	basic := base64.StdEncoding.EncodeToString([]byte(url.QueryEscape(t.opts.ClientID) + ":" + escaped))
	return sinks.CleanReason(text, basic, escaped, secret)
}

func (t *Tokens) tlsConfig() (*tls.Config, error) {
	config, err := t.extra.TLS.Config()
	if err != nil {
		return nil, err
	}
	caFile := t.extra.TLS.CAFile
	if system, err := x509.SystemCertPool(); err == nil && caFile != "" {
		if ca, err := secret.ReadFile(caFile); err == nil && system.AppendCertsFromPEM(ca) {
			config.RootCAs = system
		}
	}
	return config, nil
}

// client returns a client that follows no redirect, which would pass the secret on.
func (t *Tokens) client(config *tls.Config) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: t.conns.Dial, TLSClientConfig: config,
			DisableKeepAlives: true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

package httpsink

import (
	"cmp"
	"fmt"
	"net/http"
	"net/textproto"
	"time"

	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/sinks/internal/headerfields"
	"github.com/weir-agent/weir/sinks/internal/httpclient"
	"github.com/weir-agent/weir/wab/record"
)

// A signature covers the body without its compression, because that is what a receiver gives to its verifier: the
// official ones parse the text that they have verified.

func (o *Options) declareSigning(s *setting.Section) {
	secret.Declare(s, "signing_secret", "the secrets that sign each request, one on each line",
		&o.SigningSecretFile, &o.SigningSecretEnv)
	s.Text("signing_scheme", &o.SigningScheme, "", "How to sign: standard (Standard Webhooks and Svix), stripe, "+
		"github, shopify, paddle or slack. Empty: standard, unless signing_header is set.")
	s.Text("signing_header", &o.SigningHeader, "", "Header for a plain HMAC-SHA256 of the body, like "+
		"X-Hub-Signature-256, instead of the headers of Standard Webhooks. It takes one signing secret, of any text.")
}

func (s *settings) signingSecret() secret.Text {
	return secret.Text{File: s.SigningSecretFile, Env: s.SigningSecretEnv}
}

func (s *settings) scheme() *signing.Scheme { return signing.Choose(s.SigningScheme, s.SigningHeader) }

// signingHeaders returns the headers that signing sets. The last one holds the signature.
func (s *settings) signingHeaders() []string {
	if !s.signingSecret().Set() {
		return nil
	}
	return s.scheme().Headers()
}

func (s *settings) checkSigning(f *setting.Faults) {
	s.signingSecret().Check(f, "signing_secret")
	signing.CheckScheme(f, s.SigningScheme, s.signingSecret())
	isSigned := s.signingSecret().Set()
	f.If(isSigned && s.Preset != PresetNone, signing.SettingOf(s.signingSecret()),
		"cannot be combined with a preset, whose server verifies no signature")
	if s.SigningHeader == "" {
		return
	}
	f.If(s.SigningScheme != "", "signing_header", "cannot be combined with signing_scheme, which names the header")
	f.If(!isSigned, "signing_header", "needs signing_secret_file or signing_secret_env")
	s.SigningHeader = textproto.CanonicalMIMEHeaderKey(s.SigningHeader)
	isLogin := s.SigningHeader == "Authorization" && s.login().Authorizes()
	switch {
	case !headerfields.ValidName(s.SigningHeader):
		f.Add("signing_header", "is not a header name, like X-Hub-Signature-256")
	case reservedHeader(s.SigningHeader), s.SigningHeader == "Host", isLogin:
		f.Add("signing_header", "%s is set by the sink itself", s.SigningHeader)
	}
}

// openSigning reads the secrets. It returns nil if requests are not signed.
func (s *settings) openSigning() (*signing.Source, error) {
	if !s.signingSecret().Set() {
		return nil, nil
	}
	source, err := signing.Follow(s.signingSecret(), s.scheme())
	return source, s.signingError(err)
}

func (s *settings) signingError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s.%s: %w", section, signing.SettingOf(s.signingSecret()), err)
}

// loadSigner fixes the secrets of the attempt.
func (a *attempt) loadSigner() {
	if a.sink.signing == nil {
		return
	}
	signer, err := a.sink.signing.Signer()
	a.signer = signer
	a.AddSecrets(signer.Secrets(), a.sink.cfg.signingError(err))
}

// sign has c signed at the moment when it is sent, if the sink signs.
func (a *attempt) sign(c *httpclient.Call, id string, body []byte) {
	if a.signer != nil {
		c.Sign = func(header http.Header) { a.signer.Sign(header, id, time.Now(), body) }
	}
}

// signStored is sign for a stored request. The signature of its sender is replaced.
func (a *attempt) signStored(c *httpclient.Call, r *record.Record) error {
	if a.signer == nil {
		a.renew(c, r)
		return nil
	}
	for _, name := range a.sink.cfg.signingHeaders() {
		delete(c.Header, name)
	}
	body, err := storedhttp.ReadBody(r.Payload, c.Header.Get("Content-Encoding"), record.MaxBytes, a.reserve)
	if err != nil {
		return fmt.Errorf("decompress the body to sign it: %w", err)
	}
	// Receivers deduplicate by the id, so only a verified sender may choose it.
	verifiedID := http.Header(r.Request.Header).Get(storedhttp.VerifiedID)
	id := cmp.Or(verifiedID, r.ID.String())
	standsInForSender := verifiedID != "" || a.sink.cfg.SigningScheme != ""
	if standsInForSender {
		c.Sign = func(header http.Header) { a.signer.Renew(header, id, time.Now(), body) }
	} else { // the receiver may rely on the sender's own Svix-Signature
		a.sign(c, id, body)
	}
	return nil
}

// openRenewers reads the secrets of Options.Verifiers. A source reports those that are invalid.
func (s *settings) openRenewers() map[string]*signing.Source {
	renewers := map[string]*signing.Source{}
	for _, v := range s.Verifiers {
		if secrets, err := signing.Follow(v.Secrets, v.Scheme); err == nil {
			renewers[v.Source] = secrets
		}
	}
	return renewers
}

// renew has c signed anew with the secret of its source, because the sender's signature may have expired. It leaves c
// alone unless this weir has verified the request.
func (a *attempt) renew(c *httpclient.Call, r *record.Record) {
	if r.Origin == nil || a.sink.renewers[r.Origin.Source] == nil {
		return
	}
	current, _ := a.sink.renewers[r.Origin.Source].Signer() // The last good secrets stay valid.
	stored := http.Header(r.Request.Header)
	claim, failure := current.Scheme().Claim(stored)
	body, err := storedhttp.ReadBody(r.Payload, stored.Get("Content-Encoding"), record.MaxBytes, a.reserve)
	if failure != nil || err != nil {
		return
	}
	// The source may have had no secret when it stored the request, so its name proves nothing.
	signer := current.OfRequest(claim, body, r.Appended)
	isOwn := r.Origin.Peer == "" && len(r.Origin.Via) <= uplink.HopBytes
	if signer == nil && isOwn && stored[storedhttp.VerifiedID] != nil { // The secret has been replaced since.
		signer = current
	}
	if signer != nil {
		c.Sign = func(header http.Header) { signer.Renew(header, claim.ID, time.Now(), body) }
	}
}

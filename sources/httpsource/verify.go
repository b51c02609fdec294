package httpsource

import (
	"errors"
	"fmt"
	"net/http"
	"net/textproto"
	"time"

	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
)

// unchecked is the Refusal.Signature of a sender that was refused for another reason before it had proved anything.
const unchecked = "unchecked"

func (o *Options) declareSigning(s *setting.Section) {
	secret.Declare(s, "signing_secret", "the secrets that verify the signature of each request, one on each line",
		&o.SigningSecretFile, &o.SigningSecretEnv)
	s.Text("signing_scheme", &o.SigningScheme, "", "How senders sign: standard (Standard Webhooks and Svix), stripe, "+
		"github, shopify, paddle or slack. Empty: standard, unless signing_header is set.")
	s.Text("signing_header", &o.SigningHeader, "", "Header with a plain HMAC-SHA256 of the body, in hex or base64, "+
		"for a provider that signing_scheme lacks.")
}

func (o *Options) signingSecret() secret.Text {
	return secret.Text{File: o.SigningSecretFile, Env: o.SigningSecretEnv}
}

func (o *Options) checkSigning(f *setting.Faults) {
	o.signingSecret().Check(f, "signing_secret")
	signing.CheckScheme(f, o.SigningScheme, o.signingSecret())
	if o.SigningHeader == "" {
		return
	}
	f.If(o.SigningScheme != "", "signing_header", "cannot be combined with signing_scheme, which names the header")
	f.If(!o.signingSecret().Set(), "signing_header", "needs signing_secret_file or signing_secret_env")
	name := textproto.CanonicalMIMEHeaderKey(o.SigningHeader)
	switch {
	case !storedhttp.ValidName(name):
		f.Add("signing_header", "is not a header name, like X-Signature")
	case !storedhttp.Carried(name), name == storedhttp.VerifiedID:
		f.Add("signing_header", "%s cannot hold a signature, because HTTP or weir uses it", name)
	case name == "Authorization" && o.token().Set():
		f.Add("signing_header", "Authorization already carries weir's own token")
	}
}

// verifier checks the signatures of a source's requests.
type verifier struct {
	scheme  *signing.Scheme
	secrets *signing.Source
}

// openVerifier reads the secrets. It returns nil if the source verifies nothing.
func (o *Options) openVerifier() (*verifier, error) {
	if !o.signingSecret().Set() {
		return nil, nil
	}
	scheme := signing.ForSource(o.SigningScheme, o.SigningHeader)
	secrets, err := signing.Follow(o.signingSecret(), scheme)
	if err != nil {
		return nil, fmt.Errorf("source.http.%s: %w", signing.SettingOf(o.signingSecret()), err)
	}
	return &verifier{scheme: scheme, secrets: secrets}, nil
}

// serveWebhook is serve for a source that verifies. Such a source is public, so it imitates no server's probes.
func (s *Source) serveWebhook(w http.ResponseWriter, r *http.Request) error {
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	isHealthPath := r.URL.Path == "/health" || r.URL.Path == "/ready"
	if isRead && isHealthPath && s.admit(r) == nil { // a load balancer cannot sign
		serveProbe(w, r)
		return nil
	}
	claim, failure := s.verifier.scheme.Claim(r.Header)
	if failure != nil {
		return refuseSignature(failure)
	}
	if err := s.admit(r); err != nil {
		return markUnchecked(err)
	}
	request := s.unverified.add(s.stopping, connectionOf(r))
	defer s.unverified.remove(request) // after the release, for which another request may be waiting
	memory := charge{budget: &s.memory, webhook: request}
	defer memory.release()
	body, err := s.read(w, r, &memory)
	if err != nil {
		return markUnchecked(err)
	}
	if err := s.verify(request, claim, body, r.Header.Get("Content-Encoding")); err != nil {
		return err
	}
	s.unverified.remove(request)
	request.conn.beginVerified()
	defer request.conn.endVerified()
	memory.webhook = nil // nothing evicts it any more
	log, err := s.logForWrite(r)
	if err != nil {
		return err
	}
	r.Header[storedhttp.VerifiedID] = []string{claim.ID}
	checked, err := s.checkBody(r, log, body, &memory)
	if err != nil {
		return err
	}
	return s.store(w, checked)
}

// verify checks the signature of the body without its compression, which is also what the HTTP sink signs.
func (s *Source) verify(request *webhook, claim signing.Claim, body []byte, encoding string) error {
	memory := charge{budget: &s.memory, webhook: request}
	defer memory.release()
	content, err := s.decompressed(body, encoding, &memory)
	if err != nil {
		return markUnchecked(err)
	}
	failure := s.verifier.secrets.Verify(claim, content, time.Now())
	if s.verifier.secrets.IsRevoked() {
		return s.refuseRevoked("signing_secret_file")
	}
	if failure != nil {
		return refuseSignature(failure)
	}
	return nil
}

// needs reports whether a header is stored whatever Options.Headers says, because the sink signs by it.
func (v *verifier) needs(header string) bool {
	return v != nil && (header == storedhttp.VerifiedID || v.scheme.Uses(header))
}

// challengeIn returns the answer with which the provider accepts the source's URL, if the body asks for it.
func (v *verifier) challengeIn(body []byte) (answer string, ok bool) {
	if v == nil {
		return "", false
	}
	return v.scheme.Challenge(body)
}

func refuseSignature(f *signing.Failure) error {
	return &refusal{status: http.StatusUnauthorized, text: f.Text, signature: f.Cause}
}

func markUnchecked(err error) error {
	known, ok := errors.AsType[*refusal](err)
	if !ok || known.status == http.StatusServiceUnavailable { // that is no fault of the sender
		return err
	}
	return &refusal{status: known.status, text: known.text, signature: unchecked}
}

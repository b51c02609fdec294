package config

import (
	"os"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/cmd/weir/internal/secretwatch"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/sinks/httpsink"
)

// signingSecrets is where a source or a sink has its secrets, and how it reads them.
type signingSecrets struct {
	from   secret.Text
	scheme *signing.Scheme
}

// verifier returns false unless the source verifies signatures.
func (s *Source) verifier() (secrets signingSecrets, ok bool) {
	if s.Type != intake.HTTP {
		return secrets, false
	}
	o := s.Server()
	secrets.from = secret.Text{File: o.SigningSecretFile, Env: o.SigningSecretEnv}
	secrets.scheme = signing.ForSource(o.SigningScheme, o.SigningHeader)
	return secrets, secrets.from.Set()
}

// signer returns false unless the sink signs.
func (s *Sink) signer() (secrets signingSecrets, ok bool) {
	o, isHTTP := s.byType[s.Type].Options.(*httpsink.Options)
	if !isHTTP {
		return secrets, false
	}
	secrets.from = secret.Text{File: o.SigningSecretFile, Env: o.SigningSecretEnv}
	secrets.scheme = signing.Choose(o.SigningScheme, o.SigningHeader)
	return secrets, secrets.from.Set()
}

// usesPipe reports whether the secrets can be read only once.
func (s signingSecrets) usesPipe() bool {
	return secretwatch.Secret{Files: []string{s.from.File}}.UsesPipe()
}

// isAtHand reports whether the secrets are in a variable, or in a regular file that this user can read. A check may run
// where the file is missing, and a pipe can be read only once.
func (s signingSecrets) isAtHand() bool {
	if s.from.File == "" {
		return s.from.Env != ""
	}
	path, _ := secret.Path(s.from.File) // Stat fails too
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(path)
	return err == nil && f.Close() == nil
}

// hints returns the doubtful parts of valid secrets. Whatever opens the source or the sink reports invalid ones.
func (s signingSecrets) hints(section string) (all []string) {
	if !s.isAtHand() {
		return nil
	}
	text, err := s.from.Read()
	if err != nil {
		return nil
	}
	if _, err := signing.Parse(text, s.scheme); err != nil {
		return nil
	}
	for _, w := range signing.Review(text, s.scheme) {
		all = append(all, section+"."+signing.SettingOf(s.from)+": "+w.Text)
	}
	return all
}

func (s *Source) signingSecretHints() []string {
	secrets, _ := s.verifier()
	return secrets.hints("source.http")
}

func (s *Sink) signingSecretWarnings() []string {
	secrets, _ := s.signer()
	return secrets.hints("sink.http")
}

func textsOf(warnings []signing.Warning) (texts []string) {
	for _, w := range warnings {
		texts = append(texts, w.Text)
	}
	return texts
}

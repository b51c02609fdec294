package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/cmd/weir/internal/secretwatch"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
)

// SecretFiles returns the secrets and certificates that the sources, the sinks and the hand-off reread
// while weir runs.
func (c *Config) SecretFiles() (all []secretwatch.Secret) {
	for i, s := range c.AllSinks() {
		tokenIsHeader := s.Type == "http" || s.Type == "otlp"
		section := c.SinkKeyPrefix(i) + s.Type
		all = append(all, secretsOf(section, s.byType[s.Type].Options.Declare, tokenIsHeader, signing.Choose)...)
		all = append(all, urlFile(s.givenURL(), section)...)
	}
	for i, s := range c.AllSources() {
		section := "source." + s.Type
		if i < len(c.Sources) {
			section = fmt.Sprintf("source[%d].%s", i, s.Type)
		}
		all = append(all, secretsOfSource(s.Name, section, s.Options().Declare)...)
		for _, file := range urlFile(s.givenURL(), section) {
			file.Source = s.Name
			all = append(all, file)
		}
	}
	if c.TLS.Listen != "" {
		all = append(all, secretsOfSource(intake.TLS, "listener.tls", c.TLS.Declare)...)
	}
	if c.Handoff.IsOn() {
		all = append(all, secretsOf("handoff", c.Handoff.declare, false, signing.ForSource)...)
	}
	return all
}

func secretsOfSource(name, section string, declare func(*setting.Section)) []secretwatch.Secret {
	all := secretsOf(section, declare, false, signing.ForSource)
	for i := range all {
		all[i].Source = name
	}
	return all
}

// secretsOf goes by the names of the settings, so that it covers a new source or sink too.
func secretsOf(section string, declare func(*setting.Section), tokenIsHeader bool,
	choose func(name, header string) *signing.Scheme,
) (all []secretwatch.Secret) {
	texts := setting.Texts(declare)
	for _, key := range slices.Sorted(maps.Keys(texts)) {
		file := texts[key]
		s := secretwatch.Secret{Key: section + "." + key, Files: []string{file}}
		switch {
		case key == "key_file": // it belongs to cert_file
			continue
		case key == "cert_file":
			s.Files = append(s.Files, texts["key_file"])
			s.Check = checkTLS(secret.TLS{CertFile: file, KeyFile: texts["key_file"]})
		case key == "ca_file":
			s.Check = checkTLS(secret.TLS{CAFile: file})
		case key == "signing_secret_file":
			scheme := choose(texts["signing_scheme"], texts["signing_header"])
			s.Check = func(text string) error {
				_, err := signing.Parse(text, scheme)
				return err
			}
			s.Review = func(text string) []string { return textsOf(signing.Review(text, scheme)) }
		case strings.HasPrefix(key, "header_files."), key == "token_file" && tokenIsHeader:
			s.Check = checkHeaderValue
		case !strings.HasSuffix(key, "_file"), strings.Contains(key, "."): // no file, or an entry of another table
			continue
		}
		all = append(all, s)
	}
	return all
}

func checkTLS(files secret.TLS) func(string) error {
	return func(string) error {
		_, err := files.Config()
		return err
	}
}

func checkHeaderValue(text string) error {
	isForbidden := func(r rune) bool { return r <= unicode.MaxASCII && unicode.IsControl(r) && r != '\t' }
	if strings.ContainsFunc(strings.TrimSpace(text), isForbidden) {
		return errors.New("contains characters not allowed in a header")
	}
	return nil
}

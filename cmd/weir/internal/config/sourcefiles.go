package config

import (
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/weir-agent/weir/internal/secret"
	"github.com/weir-agent/weir/internal/signing"
	"github.com/weir-agent/weir/sources/httpsource"
)

// UnreadableSourceFiles tries to read the tokens and certificates without which a source does not start.
func (c *Config) UnreadableSourceFiles() (errs []error) {
	try := func(owner string, token secret.Text, files secret.TLS) {
		if slices.ContainsFunc([]string{token.File, files.CertFile, files.KeyFile, files.CAFile}, isPipe) {
			return // a read could block, or take what is meant for the daemon
		}
		if _, err := token.Read(); err != nil {
			errs = append(errs, fmt.Errorf("%s: token_file: %w", owner, err))
		}
		if _, err := files.Config(); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", owner, err))
		}
	}
	for _, in := range c.AllSources() {
		if o := in.Server(); o != nil {
			files := secret.TLS{CertFile: o.CertFile, KeyFile: o.KeyFile, CAFile: o.CAFile}
			try("source "+in.Name, secret.Text{File: o.TokenFile}, files)
			if err := trySigningSecrets(o); err != nil {
				errs = append(errs, fmt.Errorf("source %s: %w", in.Name, err))
			}
		}
	}
	if o := c.TLS; o.Listen != "" {
		try("listener.tls", secret.Text{}, secret.TLS{CertFile: o.CertFile, KeyFile: o.KeyFile, CAFile: o.CAFile})
	}
	return errs
}

func trySigningSecrets(o *httpsource.Options) error {
	from := secret.Text{File: o.SigningSecretFile, Env: o.SigningSecretEnv}
	if !from.Set() || isPipe(from.File) {
		return nil
	}
	if _, err := signing.Follow(from, signing.Named(o.SigningScheme)); err != nil {
		return fmt.Errorf("%s: %w", signing.SettingOf(from), err)
	}
	return nil
}

func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) != 0
}

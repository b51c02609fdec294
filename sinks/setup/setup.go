// Package setup holds the code that network sinks share to build a client from their options:
// secrets, TLS and connections. Files are read on demand, so a changed file takes effect on the
// next connection.
package setup

import (
	"crypto/tls"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
)

// ConfigError is a configuration error found while connecting, in a section's options or in a resource
// that they refer to. An operator must fix it.
type ConfigError struct {
	Section string
	// Err is the cause. Its text starts with the configuration key.
	Err error
}

func (e *ConfigError) Error() string { return e.Section + "." + e.Err.Error() }

// Unwrap returns Err.
func (e *ConfigError) Unwrap() error { return e.Err }

// Secret is the source of a password or token: a file, an environment variable, or neither.
type Secret struct{ File, Env string }

// DeclareSecret declares the keys NAME_file and NAME_env for a secret. what describes it in the
// help text, for example "the password".
func DeclareSecret(s *setting.Section, name, what string, file, env *string) {
	secret.Declare(s, name, what, file, env)
}

// Set reports whether the secret is configured.
func (s Secret) Set() bool { return secret.Text(s).Set() }

// Check validates the keys NAME_file and NAME_env and adds any errors to f. The file need not
// exist yet.
func (s Secret) Check(f *setting.Faults, name string) { secret.Text(s).Check(f, name) }

// Read returns the secret, or "" if none is configured. It trims trailing line breaks from a file.
func (s Secret) Read() (string, error) { return secret.Text(s).Read() }

// Path resolves credential:NAME to a file in systemd's credentials directory. It returns any other
// name unchanged.
func Path(name string) (string, error) { return secret.Path(name) }

// ReadFile reads a non-empty text file of at most 1 MiB. It drops a byte order mark, turns CRLF into
// LF and refuses UTF-16. Its errors never include the contents, and omit the name too if it may be a
// misplaced secret.
func ReadFile(name string) ([]byte, error) { return secret.ReadFile(name) }

// TLS holds the paths of the PEM files for a TLS connection. Each may be empty.
type TLS struct{ CertFile, KeyFile, CAFile string }

// Set reports whether any file is configured.
func (t TLS) Set() bool { return secret.TLS(t).Set() }

// Check validates the combination of paths and adds any errors to f. It does not read the files.
func (t TLS) Check(f *setting.Faults) { secret.TLS(t).Check(f) }

// Config reads the files and returns a configuration that trusts the CAs in CAFile, or the system
// roots if CAFile is empty. The caller sets ServerName for host name verification.
func (t TLS) Config() (*tls.Config, error) { return secret.TLS(t).Config() }

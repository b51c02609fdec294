// Package secret declares, reads and follows the passwords, tokens and certificates of weir and the
// broker. Code that needs one only to connect reads it each time. Code that keeps one keeps it in a
// [Live], so that a rotation needs no reload.
package secret

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/system/secretfile"
)

// ErrEmpty is the error for a file that has only white space.
var ErrEmpty = errors.New("is empty")

// Text is the source of a password or token: a file, an environment variable, or neither.
type Text struct{ File, Env string }

// Declare declares the keys NAME_file and NAME_env for a secret. what describes it in the
// help text, for example "the password".
func Declare(s *setting.Section, name, what string, file, env *string) {
	summary := "[Secret](../operations/security.md#secrets): " + what + "."
	s.Text(name+"_file", file, "",
		"File containing "+what+", or credential:NAME for a systemd credential. Files are reloaded when they "+
			"change.").NamesSecret().Summary = summary
	s.Text(name+"_env", env, "", "Environment variable containing "+what+".").NamesSecret().Summary = summary
}

// Set reports whether the secret is configured.
func (s Text) Set() bool { return s.File != "" || s.Env != "" }

// Check validates the keys NAME_file and NAME_env and adds any errors to f. The file need not
// exist yet.
func (s Text) Check(f *setting.Faults, name string) {
	if s.File != "" && s.Env != "" {
		f.Add(name+"_file", "cannot be combined with %s_env", name)
	}
	if s.Env != "" && os.Getenv(s.Env) == "" {
		f.Add(name+"_env", "the variable %s is empty or not set", setting.SafeName(s.Env))
	}
}

// Read returns the secret, or "" if none is configured. It trims trailing line breaks from a file.
func (s Text) Read() (string, error) {
	if s.File == "" {
		return os.Getenv(s.Env), nil
	}
	data, err := ReadFile(s.File)
	return string(bytes.TrimRight(data, "\r\n")), err
}

// Path resolves credential:NAME to a file in systemd's credentials directory. It returns any other
// name unchanged.
func Path(name string) (string, error) {
	credential, ok := strings.CutPrefix(name, setting.Credential)
	if !ok {
		return name, nil
	}
	dir := os.Getenv("CREDENTIALS_DIRECTORY")
	if dir == "" || credential != filepath.Base(credential) {
		return "", fmt.Errorf("%s: systemd did not pass this credential: add LoadCredential= to the unit", name)
	}
	return filepath.Join(dir, credential), nil
}

// ReadFile reads a non-empty text file as secretfile.Read does. Its errors never include the contents, and omit the
// name too if it may be a misplaced secret.
func ReadFile(name string) ([]byte, error) {
	path, err := Path(name)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) && setting.SafeName(path) != path {
		return nil, missingHere(path)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := secretfile.ReadOpen(f)
	if err != nil {
		return nil, err
	}
	if len(bytes.TrimSpace(data)) == 0 {
		return nil, fmt.Errorf("%s %w", path, ErrEmpty)
	}
	return data, nil
}

// missingHere returns the error for a file that the working directory does not have.
func missingHere(name string) error {
	dir, err := os.Getwd()
	if err != nil {
		dir = "the working directory"
	}
	if !isFileName(name) {
		return fmt.Errorf("%w in %s: give the path including its directory (the name is not shown, because it "+
			"could be the secret itself)", fs.ErrNotExist, dir)
	}
	return fmt.Errorf("%s: %w in %s: create it, or give the path including its directory", name, fs.ErrNotExist, dir)
}

// secretWords are what the files with secrets are called, or what their names end in.
const secretWords = "secret secrets password passwd token key keys creds credentials cert url dsn"

// isFileName reports whether a name without a directory is clearly that of a file, and not a misplaced secret: it is
// like app.secret, ca.pem, db_password or token.
func isFileName(name string) bool {
	const letters, maxExtension = "abcdefghijklmnopqrstuvwxyz", 4
	end := strings.LastIndexAny(name, "._-")
	last := name[end+1:]
	isExtension := end >= 0 && name[end] == '.'
	isKnownWord := slices.Contains(strings.Fields(secretWords), last)
	if isExtension {
		isShortWord := last != "" && len(last) <= maxExtension && strings.Trim(last, letters) == ""
		return isKnownWord || isShortWord
	}
	return isKnownWord && strings.Trim(name, letters+"_-") == ""
}

// TLS holds the paths of the PEM files for a TLS connection. Each may be empty.
type TLS struct{ CertFile, KeyFile, CAFile string }

// Set reports whether any file is configured.
func (t TLS) Set() bool { return t != TLS{} }

// Check validates the combination of paths and adds any errors to f. It does not read the files.
func (t TLS) Check(f *setting.Faults) {
	if (t.CertFile == "") != (t.KeyFile == "") {
		f.Add("cert_file", "must be set together with key_file")
	}
}

// Config reads the files and returns a configuration that trusts the CAs in CAFile, or the system
// roots if CAFile is empty. The caller sets ServerName for host name verification.
func (t TLS) Config() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if t.CertFile != "" {
		cert, err := ReadFile(t.CertFile)
		if err != nil {
			return nil, fmt.Errorf("cert_file: %w", err)
		}
		key, err := ReadFile(t.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("key_file: %w", err)
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("cert_file, key_file: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	if t.CAFile != "" {
		ca, err := ReadFile(t.CAFile)
		if err != nil {
			return nil, fmt.Errorf("ca_file: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(ca) {
			return nil, errors.New("ca_file: contains no certificate in PEM form")
		}
	}
	return config, nil
}

// Follow returns the result of Config as the files change. Callers clone it before they change it.
func (t TLS) Follow() *Live[*tls.Config] { return Follow(t.Config, t.CertFile, t.KeyFile, t.CAFile) }

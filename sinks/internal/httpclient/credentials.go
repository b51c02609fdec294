package httpclient

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/textproto"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/sinks/setup"
)

// credentialFiles holds the contents of the credential files. Fields are empty for files that are
// not configured.
type credentialFiles struct {
	token, password, cert, key, ca []byte

	headers map[string]string // keyed like Options.HeaderFiles
}

func (a *credentialFiles) equal(b *credentialFiles) bool {
	return bytes.Equal(a.token, b.token) && bytes.Equal(a.password, b.password) && a.sameTLS(b) &&
		maps.Equal(a.headers, b.headers)
}

func (a *credentialFiles) sameTLS(b *credentialFiles) bool {
	return bytes.Equal(a.cert, b.cert) && bytes.Equal(a.key, b.key) && bytes.Equal(a.ca, b.ca)
}

// credentials are derived from the settings and credentialFiles. They are immutable.
type credentials struct {
	files   credentialFiles
	header  http.Header // headers for every request, including Authorization
	tls     *tls.Config // nil for http
	secrets []string    // values to redact from messages
}

// readFiles reads every configured file and returns all errors, joined.
func (s *Options) readFiles() (credentialFiles, error) {
	var f credentialFiles
	var all []error
	for _, one := range []struct {
		key, path string
		dst       *[]byte
	}{
		{"token_file", s.TokenFile, &f.token},
		{"password_file", s.PasswordFile, &f.password},
		{"cert_file", s.CertFile, &f.cert},
		{"key_file", s.KeyFile, &f.key},
		{"ca_file", s.CAFile, &f.ca},
	} {
		if one.path == "" {
			continue
		}
		data, err := secret.ReadFile(one.path)
		if err != nil {
			all = append(all, fmt.Errorf("%s.%s: %w", s.Section, one.key, err))
		}
		*one.dst = data
	}
	if s.InURL.Set() {
		password, err := s.InURL.Read()
		all = append(all, err)
		f.password = []byte(password)
	}
	f.headers = map[string]string{}
	for name, path := range s.HeaderFiles {
		data, err := secret.ReadFile(path)
		if err != nil {
			all = append(all, fmt.Errorf("%s.header_files: %s: %w", s.Section, name, err))
		}
		f.headers[name] = string(bytes.TrimSpace(data))
	}
	return f, errors.Join(all...)
}

// credentials builds the credentials from f and returns all errors, joined.
func (s *Options) credentials(f credentialFiles) (*credentials, error) {
	c := &credentials{files: f, header: maps.Clone(s.Header)}
	var all []error
	token := strings.TrimSpace(os.Getenv(s.TokenEnv))
	password := cmp.Or(strings.TrimSpace(os.Getenv(s.PasswordEnv)), s.Password)
	if s.TokenFile != "" {
		token = string(bytes.TrimSpace(f.token))
		if !ValidHeaderValue(token) {
			all = append(all, errors.New(s.Section+".token_file: contains characters not allowed in a header"))
		}
	}
	if s.PasswordFile != "" || s.InURL.Set() {
		password = string(bytes.TrimRight(f.password, "\r\n"))
	}
	switch {
	case token != "":
		c.header[s.TokenHeader] = []string{s.TokenPrefix + token}
	case s.Username != "":
		pair := base64.StdEncoding.EncodeToString([]byte(s.Username + ":" + password))
		c.header["Authorization"] = []string{"Basic " + pair}
		c.addSecrets(pair)
	}
	c.addSecrets(token, password)
	if s.URL != nil {
		c.addURLSecrets(s.URL)
	}
	values := slices.Clone(s.Secrets)
	for name, value := range f.headers {
		if !ValidHeaderValue(value) {
			all = append(all,
				fmt.Errorf("%s.header_files: %s: contains characters not allowed in a header", s.Section, name))
		}
		c.header[textproto.CanonicalMIMEHeaderKey(name)] = []string{value}
		values = append(values, value)
	}
	for _, value := range values {
		_, credential, _ := strings.Cut(value, " ") // "Bearer x"
		c.addSecrets(value, credential)
	}
	c.addProxySecrets()
	if s.URL != nil && s.URL.Scheme == "https" {
		config, err := s.tlsFiles(f).Config()
		if err != nil {
			all = append(all, &setup.ConfigError{Section: s.Section, Err: err})
		}
		c.tls = config
	}
	return c, errors.Join(all...)
}

func (c *credentials) addSecrets(list ...string) {
	c.secrets = append(c.secrets, list...)
}

// addURLSecrets adds the query values, both escaped and unescaped, and the path segments that look
// like tokens.
func (c *credentials) addURLSecrets(u *url.URL) {
	for part := range strings.SplitSeq(u.Path, "/") {
		if setting.LooksSecret(part) {
			c.addSecrets(part)
		}
	}
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		name, value, _ := strings.Cut(pair, "=")
		if isPlainParameter(name) {
			continue
		}
		c.addSecrets(value)
		if plain, err := url.QueryUnescape(value); err == nil && plain != value {
			c.addSecrets(plain)
		}
	}
}

// addProxySecrets adds the passwords of the proxies that http.ProxyFromEnvironment uses.
func (c *credentials) addProxySecrets() {
	for _, name := range []string{"HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy"} {
		user, _, ok := strings.Cut(os.Getenv(name), "@")
		if !ok {
			continue
		}
		user = user[strings.LastIndex(user, "/")+1:]
		_, password, _ := strings.Cut(user, ":")
		c.addSecrets(password)
		if plain, err := url.PathUnescape(password); err == nil && plain != password {
			c.addSecrets(plain)
		}
	}
}

// tlsFiles returns the TLS files that could be read. readFiles reports the others.
func (s *Options) tlsFiles(f credentialFiles) (t secret.TLS) {
	if len(f.cert) > 0 && len(f.key) > 0 {
		t.CertFile, t.KeyFile = s.CertFile, s.KeyFile
	}
	if len(f.ca) > 0 {
		t.CAFile = s.CAFile
	}
	return t
}

// isPlainParameter reports whether a query parameter is known to name a field or a place. An error is of no use
// without such names. Any other parameter may be a secret.
func isPlainParameter(name string) bool {
	switch name {
	case "db", "rp", "org", "bucket", "precision", "database", "pipeline", "refresh", "index", "source", "sourcetype":
		return true
	}
	return strings.HasSuffix(name, "_field") || strings.HasSuffix(name, "_fields")
}

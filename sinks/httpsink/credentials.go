package httpsink

import (
	"bytes"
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
func (s *settings) readFiles() (credentialFiles, error) {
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
		data, err := setup.ReadFile(one.path)
		if err != nil {
			all = append(all, fmt.Errorf("sink.http.%s: %w", one.key, err))
		}
		*one.dst = data
	}
	f.headers = map[string]string{}
	for name, path := range s.HeaderFiles {
		data, err := setup.ReadFile(path)
		if err != nil {
			all = append(all, fmt.Errorf("sink.http.header_files: %s: %w", name, err))
		}
		f.headers[name] = string(bytes.TrimSpace(data))
	}
	return f, errors.Join(all...)
}

// credentials builds the credentials from f and returns all errors, joined.
func (s *settings) credentials(f credentialFiles) (*credentials, error) {
	c := &credentials{files: f, header: maps.Clone(s.fixed)}
	var all []error
	token, password := s.token, s.pass
	if s.TokenFile != "" {
		token = string(bytes.TrimSpace(f.token))
		if !validHeaderValue(token) {
			all = append(all, errors.New("sink.http.token_file: contains characters not allowed in a header"))
		}
	}
	if s.PasswordFile != "" {
		password = string(bytes.TrimRight(f.password, "\r\n"))
	}
	switch {
	case token != "":
		c.header[s.tokenHeader] = []string{s.tokenPrefix + token}
	case s.Username != "":
		pair := base64.StdEncoding.EncodeToString([]byte(s.Username + ":" + password))
		c.header["Authorization"] = []string{"Basic " + pair}
		c.addSecrets(pair)
	}
	c.addSecrets(token, password)
	if s.url != nil {
		c.addURLSecrets(s.url)
	}
	values := slices.Clone(s.secrets)
	for name, value := range f.headers {
		if !validHeaderValue(value) {
			all = append(all,
				fmt.Errorf("sink.http.header_files: %s: contains characters not allowed in a header", name))
		}
		c.header[textproto.CanonicalMIMEHeaderKey(name)] = []string{value}
		values = append(values, value)
	}
	for _, value := range values {
		_, credential, _ := strings.Cut(value, " ") // "Bearer x"
		c.addSecrets(value, credential)
	}
	c.addProxySecrets()
	if s.url != nil && s.url.Scheme == "https" {
		config, err := s.tlsFiles(f).Config()
		if err != nil {
			all = append(all, &setup.ConfigError{Section: section, Err: err})
		}
		c.tls = config
	}
	return c, errors.Join(all...)
}

func (c *credentials) addSecrets(list ...string) {
	c.secrets = append(c.secrets, list...)
}

// addURLSecrets adds every query value, both escaped and unescaped, and the path segments that look
// like tokens.
func (c *credentials) addURLSecrets(u *url.URL) {
	for part := range strings.SplitSeq(u.Path, "/") {
		if setting.LooksSecret(part) {
			c.addSecrets(part)
		}
	}
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		_, value, _ := strings.Cut(pair, "=")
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
func (s *settings) tlsFiles(f credentialFiles) (t setup.TLS) {
	if len(f.cert) > 0 && len(f.key) > 0 {
		t.CertFile, t.KeyFile = s.CertFile, s.KeyFile
	}
	if len(f.ca) > 0 {
		t.CAFile = s.CAFile
	}
	return t
}

//go:build !nopostgres

package pgurl

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Config reads the password and TLS files and returns the configuration for one connection. An error begins with the
// key of the setting that is at fault.
func (l Login) Config() (*pgx.ConnConfig, error) {
	password, err := l.Password.Read()
	if err != nil {
		return nil, fmt.Errorf("password_file: %w", err)
	}
	files, err := l.TLS.Config()
	if err != nil {
		return nil, err
	}
	config, err := pgx.ParseConfig(l.address())
	if err != nil {
		if e, ok := errors.AsType[*pgconn.ParseConfigError](err); ok && e.Unwrap() != nil {
			err = e.Unwrap() // omit the URL
		}
		return nil, fmt.Errorf("url: %w", err)
	}
	if l.TLS.CAFile != "" && allowsPlainText(&config.Config) {
		return nil, errors.New("ca_file: is set, but a Unix socket has no TLS: use a host name, or remove ca_file")
	}
	if l.Password.Set() {
		config.Password = password
	}
	useFiles(&config.Config, files)
	seekWritable(&config.Config, l.URL)
	config.ConnectTimeout = l.ConnectTimeout
	config.LookupFunc = limitLookup(config.LookupFunc, l.ConnectTimeout)
	config.RuntimeParams["client_encoding"] = "UTF8" // the default is the database's
	if config.RuntimeParams["application_name"] == "" {
		config.RuntimeParams["application_name"] = "weir"
	}
	return config, nil
}

// address returns the URL for pgx. weir reads the TLS files itself, so the URL keeps pgx from reading those of the
// home directory and the environment in their place.
func (l Login) address() string {
	var more []string
	if l.TLS.CertFile != "" {
		more = append(more, "sslcert=", "sslkey=")
	}
	if l.TLS.CAFile != "" {
		more = append(more, "sslrootcert=", "sslmode="+url.QueryEscape(l.modeWithCA()))
	}
	switch {
	case len(more) == 0:
		return l.URL
	case strings.Contains(l.URL, "?"):
		return l.URL + "&" + strings.Join(more, "&")
	}
	return l.URL + "?" + strings.Join(more, "&")
}

// modeWithCA returns the sslmode that applies if CAFile is set.
func (l Login) modeWithCA() string {
	u, err := Parse(l.URL)
	if err != nil || u.Query().Get("sslmode") == "" {
		return "verify-full"
	}
	mode := u.Query().Get("sslmode")
	if mode == "require" { // as in libpq, which verifies the certificate if it has authorities
		return "verify-ca"
	}
	return mode
}

// useFiles gives the authorities and the client certificate of files to each host of config.
func useFiles(config *pgconn.Config, files *tls.Config) {
	all := []*tls.Config{config.TLSConfig}
	for _, other := range config.Fallbacks {
		all = append(all, other.TLSConfig)
	}
	for _, c := range all {
		if c != nil && files.RootCAs != nil {
			c.RootCAs = files.RootCAs
		}
		if c != nil && files.Certificates != nil {
			c.Certificates = files.Certificates
		}
	}
}

func allowsPlainText(config *pgconn.Config) bool {
	isPlain := func(other *pgconn.FallbackConfig) bool { return other.TLSConfig == nil }
	return config.TLSConfig == nil || slices.ContainsFunc(config.Fallbacks, isPlain)
}

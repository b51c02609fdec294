//go:build !nopostgres

package pgurl

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-agent/weir/internal/setting/secret"
)

// Config reads the password and TLS files and returns the configuration for one connection. An error begins with the
// key of the setting that is at fault.
func (l Login) Config() (*pgx.ConnConfig, error) {
	password, err := l.Password.Read()
	if err != nil {
		return nil, fmt.Errorf("password_file: %w", err)
	}
	files, err := newTLSFiles(l.TLS)
	defer files.remove()
	if err != nil {
		return nil, err
	}
	address, sep := l.URL, "?"
	if strings.Contains(address, "?") {
		sep = "&"
	}
	for _, p := range []struct{ setting, key, value string }{
		{"ca_file", "sslrootcert", files.CAFile},
		{"cert_file", "sslcert", files.CertFile},
		{"key_file", "sslkey", files.KeyFile},
		{"url", "sslmode", l.sslMode()},
	} {
		value, err := secret.Path(p.value)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p.setting, err)
		}
		if value != "" {
			address += sep + p.key + "=" + strings.ReplaceAll(url.QueryEscape(value), "+", "%20")
			sep = "&"
		}
	}
	config, err := pgx.ParseConfig(address)
	if err != nil {
		if e, ok := errors.AsType[*pgconn.ParseConfigError](err); ok && e.Unwrap() != nil {
			err = e.Unwrap() // omit the URL
		}
		return nil, fmt.Errorf("url or TLS files: %w", err)
	}
	if l.Password.Set() {
		config.Password = password
	}
	files.addPair(&config.Config)
	seekWritable(&config.Config, l.URL)
	config.ConnectTimeout = l.ConnectTimeout
	config.LookupFunc = limitLookup(config.LookupFunc, l.ConnectTimeout)
	config.RuntimeParams["client_encoding"] = "UTF8" // the default is the database's
	if config.RuntimeParams["application_name"] == "" {
		config.RuntimeParams["application_name"] = "weir"
	}
	return config, nil
}

// sslMode returns the sslmode to add to the URL, or "" if the URL has one or CAFile is not set.
func (l Login) sslMode() string {
	if u, err := Parse(l.URL); err != nil || l.TLS.CAFile == "" || u.Query().Has("sslmode") {
		return ""
	}
	return "verify-full"
}

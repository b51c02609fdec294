//go:build !nopostgres

package pgurl

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/internal/system/secretfile"
)

// tlsFiles holds the TLS files for pgx, which reads them itself and stumbles over a byte order mark.
type tlsFiles struct {
	secret.TLS
	copied bool              // CAFile is a temporary copy without the mark
	pair   []tls.Certificate // replaces CertFile and KeyFile
}

func isMarked(name string) bool {
	path, _ := secret.Path(name) // pgx gets the name, and so the error is reported
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close() // read-only
	head := make([]byte, 4)
	_, _ = io.ReadFull(f, head) // a short file is not marked
	_, err = secretfile.Clean(head)
	return err != nil || string(head[:3]) == secretfile.BOM
}

// newTLSFiles reads the files that pgx could not. Call remove on the result, also after an error.
func newTLSFiles(o secret.TLS) (files tlsFiles, err error) {
	files.TLS = o
	if isMarked(o.CertFile) || isMarked(o.KeyFile) {
		config, err := secret.TLS{CertFile: o.CertFile, KeyFile: o.KeyFile}.Config()
		if err != nil {
			return files, err
		}
		files.CertFile, files.KeyFile, files.pair = "", "", config.Certificates
	}
	if !isMarked(o.CAFile) {
		return files, nil
	}
	text, err := secret.ReadFile(o.CAFile)
	var f *os.File
	if err == nil {
		f, err = os.CreateTemp("", "weir-ca") // what sslmode verifies depends on pgx getting a file
	}
	if err == nil {
		files.CAFile, files.copied = f.Name(), true
		_, err = f.Write(text)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return files, fmt.Errorf("ca_file: %w", err)
	}
	return files, nil
}

func (f tlsFiles) remove() {
	if f.copied {
		_ = os.Remove(f.CAFile) // it holds no secret
	}
}

// addPair gives config the client certificate that pgx did not read.
func (f tlsFiles) addPair(config *pgconn.Config) {
	all := []*tls.Config{config.TLSConfig}
	for _, other := range config.Fallbacks {
		all = append(all, other.TLSConfig)
	}
	for _, c := range all {
		if c != nil && f.pair != nil {
			c.Certificates = f.pair
		}
	}
}

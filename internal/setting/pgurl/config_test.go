//go:build !nopostgres

package pgurl

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/internal/setting/secret"
)

func TestTLSFilesMayBeginWithAByteOrderMark(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	pair := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	save := func(kind string, der []byte) string {
		name := filepath.Join(t.TempDir(), "file.pem")
		text := append([]byte("\ufeff"), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	cert := save("CERTIFICATE", pair.Certificate[0])
	files := secret.TLS{CAFile: cert, CertFile: cert, KeyFile: save("PRIVATE KEY", key)}
	config, err := Login{URL: "postgres://127.0.0.1/db", TLS: files}.Config()
	if err != nil {
		t.Fatal(err)
	}
	if c := config.TLSConfig; len(c.Certificates) != 1 || c.RootCAs == nil || c.InsecureSkipVerify {
		t.Errorf("%d certificates, roots %t, unverified %t", len(c.Certificates), c.RootCAs != nil, c.InsecureSkipVerify)
	}
}

func TestOnlyTheAuthoritiesOfTheFileAreTrusted(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	other := filepath.Join(t.TempDir(), "other.pem")
	right := filepath.Join(t.TempDir(), "right.pem")
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{IsCA: true, BasicConstraintsValid: true}
	stranger, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	for name, der := range map[string][]byte{other: stranger, right: server.Certificate().Raw} {
		if err := os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PGSSLROOTCERT", right)
	for _, query := range []string{"", "?sslmode=require", "?sslmode=verify-ca", "?sslmode=verify-full"} {
		for _, file := range []string{right, other} {
			config, err := Login{URL: "postgres://127.0.0.1:1,127.0.0.1:2/db" + query, TLS: secret.TLS{CAFile: file}}.Config()
			if err != nil {
				t.Fatal(err)
			}
			for _, c := range []*tls.Config{config.TLSConfig, config.Fallbacks[0].TLSConfig} {
				conn, err := tls.Dial("tcp", server.Listener.Addr().String(), c)
				if err == nil {
					conn.Close()
				}
				if (err == nil) != (file == right) {
					t.Errorf("%q with %s: %v", query, filepath.Base(file), err)
				}
			}
		}
	}
}

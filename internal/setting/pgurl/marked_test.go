//go:build !nopostgres

package pgurl

import (
	"crypto/x509"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/internal/system/secretfile"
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
		text := append([]byte(secretfile.BOM), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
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

// Package certtest issues the X.509 certificates of tests.
package certtest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A Certificate comes with its private key.
type Certificate struct {
	Leaf        *x509.Certificate
	Key         crypto.Signer
	PEM, KeyPEM []byte
}

// Authority returns a new certificate authority.
func Authority(t testing.TB, name string) *Certificate {
	t.Helper()
	return Issue(t, nil, x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	})
}

// Issue returns a certificate for a new P-256 key. It is self-signed if issuer is nil. Unless the template says
// otherwise, its serial number is random, and it is valid from 1990 to 2100, which covers the clock of synctest.
func Issue(t testing.TB, issuer *Certificate, template x509.Certificate) *Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	return IssueForKey(t, issuer, template, key)
}

// IssueForKey is like [Issue] for a given key.
func IssueForKey(t testing.TB, issuer *Certificate, template x509.Certificate, key crypto.Signer) *Certificate {
	t.Helper()
	if template.NotBefore.IsZero() {
		template.NotBefore = time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	if template.NotAfter.IsZero() {
		template.NotAfter = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	if issuer == nil {
		issuer = &Certificate{Leaf: &template, Key: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, issuer.Leaf, key.Public(), issuer.Key)
	must(t, err)
	leaf, err := x509.ParseCertificate(der)
	must(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	return &Certificate{
		Leaf:   leaf,
		Key:    key,
		PEM:    pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		KeyPEM: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}
}

// TLS returns the certificate for a tls.Config.
func (c *Certificate) TLS() tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{c.Leaf.Raw}, PrivateKey: c.Key, Leaf: c.Leaf}
}

// Files writes the certificate and its key to a temporary directory, and returns their paths.
func (c *Certificate) Files(t testing.TB) (cert, key string) {
	t.Helper()
	dir := t.TempDir()
	cert = filepath.Join(dir, "cert.pem")
	key = filepath.Join(dir, "key.pem")
	must(t, os.WriteFile(cert, c.PEM, 0o600))
	must(t, os.WriteFile(key, c.KeyPEM, 0o600))
	return cert, key
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

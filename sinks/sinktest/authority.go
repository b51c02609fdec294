package sinktest

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/internal/test/certtest"
)

// Authority is a test CA. It issues certificates for clients and for servers on 127.0.0.1.
type Authority struct {
	// PEM is the authority's own certificate.
	PEM []byte

	own *certtest.Certificate
}

// NewAuthority creates a CA with the given common name.
func NewAuthority(t testing.TB, name string) *Authority {
	t.Helper()
	own := issue(t, name, nil)
	return &Authority{PEM: own.PEM, own: own}
}

// Issue returns a PEM-encoded certificate and key for name.
func (a *Authority) Issue(t testing.TB, name string) (cert, key []byte) {
	t.Helper()
	issued := issue(t, name, a.own)
	return issued.PEM, issued.KeyPEM
}

// Pair is like Issue, but returns a tls.Certificate.
func (a *Authority) Pair(t testing.TB, name string) tls.Certificate {
	t.Helper()
	return issue(t, name, a.own).TLS()
}

// Files is like Issue, but writes the CA certificate, the certificate and the key to a temporary
// directory and returns their paths.
func (a *Authority) Files(t testing.TB, name string) (ca, cert, key string) {
	t.Helper()
	cert, key = issue(t, name, a.own).Files(t)
	ca = filepath.Join(filepath.Dir(cert), "ca.pem")
	if err := os.WriteFile(ca, a.PEM, 0o600); err != nil {
		t.Fatal(err)
	}
	return ca, cert, key
}

// Pool returns a pool that contains the CA certificate.
func (a *Authority) Pool() *x509.CertPool {
	p := x509.NewCertPool()
	p.AddCert(a.own.Leaf)
	return p
}

// issue creates a certificate for 127.0.0.1. It is self-signed if ca is nil.
func issue(t testing.TB, name string, ca *certtest.Certificate) *certtest.Certificate {
	t.Helper()
	return certtest.Issue(t, ca, x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, BasicConstraintsValid: true, IsCA: ca == nil,
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
}

package tlssource_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// authority is a test CA.
type authority struct {
	File string // path of the CA certificate, PEM

	t    testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t testing.TB) *authority {
	t.Helper()
	a := &authority{t: t, cert: &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test authority"}, IsCA: true,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}}
	a.File, _, a.key = a.make(a.cert, a.cert, nil)
	return a
}

// pair is a certificate with its key.
type pair struct {
	Cert, Key string // paths of PEM files
	Pin       string // key fingerprint, in the format of listener.tls.clients
}

// Issue returns a certificate that is valid for name and for localhost.
func (a *authority) Issue(name string) pair { return a.IssueUntil(name, time.Now().Add(time.Hour)) }

// IssueUntil is like Issue, with an expiry time.
func (a *authority) IssueUntil(name string, end time.Time) pair {
	a.t.Helper()
	var p pair
	var key *ecdsa.PrivateKey
	p.Cert, p.Key, key = a.make(&x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name},
		DNSNames: []string{name, "localhost"}, NotAfter: end,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}, a.cert, a.key)
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	if err != nil {
		a.t.Fatal(err)
	}
	sum := sha256.Sum256(public)
	p.Pin = "sha256:" + hex.EncodeToString(sum[:])
	return p
}

// make writes a certificate issued by parent. It is self-signed if signer is nil.
func (a *authority) make(cert, parent *x509.Certificate, signer *ecdsa.PrivateKey) (certFile, keyFile string,
	key *ecdsa.PrivateKey,
) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	if signer == nil {
		signer = key
	}
	cert.NotBefore = time.Now().Add(-time.Hour)
	if cert.NotAfter.IsZero() {
		cert.NotAfter = time.Now().Add(time.Hour)
	}
	signed, err := x509.CreateCertificate(rand.Reader, cert, parent, &key.PublicKey, signer)
	if err != nil {
		a.t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	dir := a.t.TempDir()
	write := func(name, kind string, data []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: data}), 0o600); err != nil {
			a.t.Fatal(err)
		}
		return path
	}
	return write("cert.pem", "CERTIFICATE", signed), write("key.pem", "PRIVATE KEY", secret), key
}

package tlssource_test

import (
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/certtest"
)

// authority is a test CA.
type authority struct {
	File string // path of the CA certificate, PEM

	t   testing.TB
	own *certtest.Certificate
}

func newAuthority(t testing.TB) *authority {
	t.Helper()
	a := &authority{t: t, own: certtest.Authority(t, "test authority")}
	a.File, _ = a.own.Files(t)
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
	return a.issue(x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name, "localhost"}, NotAfter: end,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	})
}

func (a *authority) issue(template x509.Certificate) pair {
	a.t.Helper()
	issued := certtest.Issue(a.t, a.own, template)
	cert, key := issued.Files(a.t)
	sum := sha256.Sum256(issued.Leaf.RawSubjectPublicKeyInfo)
	return pair{Cert: cert, Key: key, Pin: "sha256:" + hex.EncodeToString(sum[:])}
}

package expiry

import (
	"crypto/x509"
	"testing"
	"time"
)

func TestWhenACertificateGetsAWarning(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Unix(1_700_000_000, 0)
	for _, c := range []struct {
		lifetime, left time.Duration
		want           bool
	}{
		{90 * day, 15 * day, false},
		{90 * day, 13 * day, true},
		{90 * day, -day, true},
		{day, 8 * time.Hour, false},
		{day, 5 * time.Hour, true},
	} {
		leaf := &x509.Certificate{NotBefore: now, NotAfter: now.Add(1000 * day)}
		issuer := &x509.Certificate{NotBefore: now.Add(c.left - c.lifetime), NotAfter: now.Add(c.left)}
		if _, got := OfChain("here", []*x509.Certificate{leaf, issuer}, now); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

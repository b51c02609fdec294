// Package identity is a part of package weida, which programs use instead.
//
// It provides keys, trust policies and peer addresses. Package weida re-exports them under the same
// names.
package identity

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"runtime"
	"time"

	"github.com/weir-agent/weir/internal/system/secretfile"
	"github.com/weir-agent/weir/weida/transport"
)

// Fingerprint is the SHA-256 of a key's DER SubjectPublicKeyInfo. It identifies a peer in pins,
// addresses and diagnostics. Its text form is "sha256:" followed by 64 lower-case hexadecimal
// digits.
type Fingerprint = transport.Fingerprint

// ParseFingerprint parses the text form of a fingerprint. Its error wraps ErrInvalidFingerprint.
func ParseFingerprint(s string) (Fingerprint, error) { return transport.ParseFingerprint(s) }

// IdentitySource supplies an endpoint's identity for each handshake. An *Identity is a fixed
// source, and an *IdentityDir reloads its file when it changes.
type IdentitySource interface {
	// Current returns the identity to present.
	Current() (*Identity, error)
}

// Identity is a certificate chain and the private key of its leaf. It is immutable, and its
// formatting methods never reveal the key.
type Identity struct {
	cert        tls.Certificate
	key         []byte // PKCS #8
	fingerprint Fingerprint
}

var (
	_ IdentitySource = (*Identity)(nil)
	_ slog.LogValuer = (*Identity)(nil)
)

// GenerateIdentity creates a key and a self-signed certificate for the given host names and IP
// addresses. The names matter only if the certificate is used as an anchor. It is valid from 1990
// to 2100, because pinning ignores the dates and a wrong clock must not lock peers out.
func GenerateIdentity(names ...string) (*Identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate identity: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: "weida"},
		NotBefore:    time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:     time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, fmt.Errorf("generate identity: %w", err)
	}
	return newIdentity(tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key})
}

// IdentityFromPEM parses a certificate chain, leaf first, and the leaf's private key. Unrelated PEM
// blocks are skipped, so chain and key may be the same data.
func IdentityFromPEM(chain, key []byte) (*Identity, error) {
	cert, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, fmt.Errorf("read identity: %w", err)
	}
	return newIdentity(cert)
}

// IdentityFromFiles is like IdentityFromPEM, but reads files of at most 1 MiB each. They may be the
// same file. keyFile must be a regular file accessible only to its owner.
func IdentityFromFiles(chainFile, keyFile string) (*Identity, error) {
	chain, err := readPEMFile(chainFile, false)
	if err != nil {
		return nil, fmt.Errorf("read identity: %w", err)
	}
	key, err := readPEMFile(keyFile, true)
	if err != nil {
		return nil, fmt.Errorf("read identity: %w", err)
	}
	return IdentityFromPEM(chain, key)
}

func newIdentity(cert tls.Certificate) (*Identity, error) {
	leaf, err := x509.ParseCertificate(cert.Certificate[0])
	if err != nil {
		return nil, fmt.Errorf("read identity: %w", err)
	}
	cert.Leaf = leaf
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("read identity: %w", err)
	}
	return &Identity{cert: cert, key: key, fingerprint: transport.CertificateFingerprint(leaf)}, nil
}

var errExposedKey = errors.New("a private key must be in a regular file that only its owner can read (mode 0600)")

// readPEMFile reads a file of at most 1 MiB. If secret is set, it must be a regular file
// accessible only to its owner.
func readPEMFile(path string, secret bool) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	// Windows uses ACLs, which the mode does not reflect.
	exposed := runtime.GOOS != "windows" && info.Mode().Perm()&0o077 != 0
	if secret && (!info.Mode().IsRegular() || exposed) {
		return nil, fmt.Errorf("%s: %w", path, errExposedKey)
	}
	return secretfile.ReadOpen(f)
}

// Current returns the identity itself.
func (i *Identity) Current() (*Identity, error) { return i, nil }

// Fingerprint returns the fingerprint of the identity's key, for peers to pin.
func (i *Identity) Fingerprint() Fingerprint { return i.fingerprint }

// CertificatePEM returns the certificate chain, which is safe to share.
func (i *Identity) CertificatePEM() []byte {
	var b bytes.Buffer
	for _, der := range i.cert.Certificate {
		b.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	return b.Bytes()
}

// PEM returns the certificate chain and the private key in the format that IdentityFromPEM accepts.
// Keep the result secret.
func (i *Identity) PEM() []byte {
	return append(i.CertificatePEM(), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: i.key})...)
}

// String returns the fingerprint.
func (i *Identity) String() string { return i.fingerprint.String() }

// GoString returns the fingerprint, so that %#v does not reveal the key.
func (i *Identity) GoString() string { return "weida.Identity(" + i.String() + ")" }

// LogValue returns the fingerprint.
func (i *Identity) LogValue() slog.Value { return slog.StringValue(i.String()) }

// ResetKey returns the secret key for QUIC stateless resets, which let a restarted process notify
// peers that their old links are gone. It is derived from the private key and reveals nothing about
// it.
func (i *Identity) ResetKey() (*[32]byte, error) {
	derived, err := hkdf.Key(sha256.New, i.key, nil, "weida stateless reset", sha256.Size)
	if err != nil {
		return nil, fmt.Errorf("derive the reset key: %w", err)
	}
	return (*[32]byte)(derived), nil
}

package transport

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// Fingerprint is the SHA-256 of a key's DER SubjectPublicKeyInfo. Its text form is "sha256:"
// followed by 64 lower-case hexadecimal digits. It identifies the key, not the certificate, so it
// survives certificate renewal.
type Fingerprint [sha256.Size]byte

const fingerprintPrefix = "sha256:"

// ErrFingerprint is wrapped by every error from ParseFingerprint.
var ErrFingerprint = errors.New("invalid fingerprint")

// CertificateFingerprint returns the fingerprint of c's public key.
func CertificateFingerprint(c *x509.Certificate) Fingerprint {
	return sha256.Sum256(c.RawSubjectPublicKeyInfo)
}

// ParseFingerprint parses the text form of a fingerprint. It rejects any other form, including
// upper case.
func ParseFingerprint(s string) (Fingerprint, error) {
	var f Fingerprint
	digits, ok := strings.CutPrefix(s, fingerprintPrefix)
	if !ok {
		return f, fmt.Errorf("%w: must begin with %q", ErrFingerprint, fingerprintPrefix)
	}
	if len(digits) != hex.EncodedLen(len(f)) || strings.ToLower(digits) != digits {
		return f, fmt.Errorf("%w: want %d lower-case hexadecimal digits", ErrFingerprint, hex.EncodedLen(len(f)))
	}
	if _, err := hex.Decode(f[:], []byte(digits)); err != nil {
		return Fingerprint{}, fmt.Errorf("%w: %w", ErrFingerprint, err)
	}
	return f, nil
}

// String returns the text form.
func (f Fingerprint) String() string { return fingerprintPrefix + hex.EncodeToString(f[:]) }

// MarshalText returns the text form.
func (f Fingerprint) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText parses the text form.
func (f *Fingerprint) UnmarshalText(text []byte) error {
	p, err := ParseFingerprint(string(text))
	if err != nil {
		return err
	}
	*f = p
	return nil
}

// IdentityKind is the method by which a peer was authenticated.
type IdentityKind uint8

const (
	// IdentityNone is an unauthenticated peer: an anonymous client or an in-process peer. Two such
	// peers are never treated as the same peer.
	IdentityNone IdentityKind = iota
	// IdentityKey is a peer that proved possession of a key in the TLS handshake.
	IdentityKey
	// IdentityLocal is a peer whose Unix user was reported by the kernel.
	IdentityLocal
	// IdentityWindows is a peer whose Windows user was reported by the operating system.
	IdentityWindows
)

// Identity is a peer's authenticated identity. It is comparable.
type Identity struct {
	Kind IdentityKind
	// Key is set for IdentityKey.
	Key Fingerprint
	// UID and GID are set for IdentityLocal.
	UID, GID uint32
	// SID is set for IdentityWindows, as "S-1-5-…".
	SID string
	// PID is set for IdentityLocal and IdentityWindows if the kernel reports it, and is 0
	// otherwise. It is informational and must not be used for authorization.
	PID int32
}

// KeyIdentity returns the identity of a peer that authenticated with the key whose fingerprint is
// f.
func KeyIdentity(f Fingerprint) Identity { return Identity{Kind: IdentityKey, Key: f} }

// Fingerprint returns the fingerprint of the peer's key, and whether the peer has one.
func (i Identity) Fingerprint() (Fingerprint, bool) { return i.Key, i.Kind == IdentityKey }

// LocalUser returns the user id of a local peer, and whether it is known.
func (i Identity) LocalUser() (uid uint32, ok bool) { return i.UID, i.Kind == IdentityLocal }

// String returns the fingerprint, "uid 1000", "sid S-1-5-…" or "anonymous".
func (i Identity) String() string {
	switch i.Kind {
	case IdentityKey:
		return i.Key.String()
	case IdentityLocal:
		return fmt.Sprintf("uid %d", i.UID)
	case IdentityWindows:
		return "sid " + i.SID
	case IdentityNone:
	}
	return "anonymous"
}

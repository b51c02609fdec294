package identity

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
)

// UntrustedError reports that the peer presented a key that this side does not trust. No
// application data was sent to it.
type UntrustedError struct {
	// Fingerprint identifies the peer's key, so that an operator can decide whether to pin it.
	Fingerprint Fingerprint
	// Err is the chain verification error, or nil if no anchors were tried.
	Err error
}

// Error returns a message that includes the peer's fingerprint.
func (e *UntrustedError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("untrusted peer %s: %v", e.Fingerprint, e.Err)
	}
	return fmt.Sprintf("untrusted peer %s", e.Fingerprint)
}

// Unwrap returns the chain verification error, if any.
func (e *UntrustedError) Unwrap() error { return e.Err }

var (
	// ErrNoTrust is returned if the configuration cannot accept any peer. A dial returns it, before
	// sending anything, if the address has no pin and the Trust is empty. A binding returns it if
	// ClientTrust is set but empty.
	ErrNoTrust = errors.New("no trusted peers: no pin, no anchor, and no fingerprint in the address")
	// ErrNoIdentity is returned by a binding that was given no identity.
	ErrNoIdentity = errors.New("a binding needs an identity")
)

// Trust is the set of peers that an endpoint accepts: pinned keys, and keys certified by an anchor.
// The zero value accepts only keys pinned in addresses. It is immutable; the With methods return a
// copy.
type Trust struct {
	pins    []Fingerprint       // sorted, no duplicates
	anchors []*x509.Certificate // sorted by DER encoding, no duplicates
}

// TrustPins returns a Trust that accepts these keys, regardless of their certificates.
func TrustPins(pins ...Fingerprint) Trust { return Trust{}.WithPins(pins...) }

// WithPins returns a copy of t that also accepts these keys.
func (t Trust) WithPins(pins ...Fingerprint) Trust {
	all := append(slices.Clone(t.pins), pins...)
	slices.SortFunc(all, func(a, b Fingerprint) int { return slices.Compare(a[:], b[:]) })
	t.pins = slices.Compact(all)
	return t
}

// WithAnchors returns a copy of t that also accepts certificates that chain to one in data and are
// valid for the dialled host. data must be PEM with at least one certificate. Other block types are
// skipped.
func (t Trust) WithAnchors(data []byte) (Trust, error) {
	all := slices.Clone(t.anchors)
	found := false
	for {
		var block *pem.Block
		if block, data = pem.Decode(data); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return Trust{}, fmt.Errorf("read anchors: %w", err)
		}
		all, found = append(all, c), true
	}
	if !found {
		return Trust{}, errors.New("read anchors: no certificate in the PEM")
	}
	slices.SortFunc(all, func(a, b *x509.Certificate) int { return slices.Compare(a.Raw, b.Raw) })
	t.anchors = slices.CompactFunc(all, (*x509.Certificate).Equal)
	return t, nil
}

// WithAnchorFile is like WithAnchors, but reads a file of at most 1 MiB.
func (t Trust) WithAnchorFile(path string) (Trust, error) {
	data, err := readPEMFile(path, false)
	if err != nil {
		return Trust{}, fmt.Errorf("read anchors: %w", err)
	}
	return t.WithAnchors(data)
}

// IsEmpty reports whether t has no pins and no anchors.
func (t Trust) IsEmpty() bool { return len(t.pins) == 0 && len(t.anchors) == 0 }

// Equal reports whether t and o have the same pins and anchors.
func (t Trust) Equal(o Trust) bool {
	return slices.Equal(t.pins, o.pins) && slices.EqualFunc(t.anchors, o.anchors, (*x509.Certificate).Equal)
}

// Digest returns a hash of t's pins and anchors, for use as a map key.
func (t Trust) Digest() [sha256.Size]byte {
	h := sha256.New()
	for _, p := range t.pins {
		h.Write(p[:])
	}
	for _, a := range t.anchors {
		sum := sha256.Sum256(a.Raw)
		h.Write([]byte{0}) // the extra byte distinguishes an anchor from a pin
		h.Write(sum[:])
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// ClientTLS holds the TLS settings for dialling.
type ClientTLS struct {
	// Trust is the set of servers to accept.
	Trust Trust
	// Identity is presented to the server. If it is nil, the client is anonymous.
	Identity IdentitySource
}

// ServerTLS holds the TLS settings of a binding.
type ServerTLS struct {
	// Identity is presented to clients. It is required.
	Identity IdentitySource
	// ClientTrust, if not nil, requires every client to authenticate with a trusted key, and must
	// not be empty. If it is nil, any client may connect, and one that presents a key is still
	// identified by it.
	ClientTrust *Trust
	// Gate, if not nil, decides in place of ClientTrust, so that the clients can change while the binding is open.
	// It is asked at each handshake. The chain is not verified, and is empty for a token. If its error in a TLS
	// handshake has the method RefusedAt(net.Addr), that is called with the address of the client.
	Gate interface {
		Admit(key Fingerprint, chain []*x509.Certificate) error
	}
}

// policy decides which servers or clients to accept (docs/weida/protocol.md, "Identities").
type policy struct {
	pin   *Fingerprint // from the address; overrides trust
	trust Trust
	name  string // the dialled host; empty when verifying clients
	usage x509.ExtKeyUsage
}

// verify checks whether the peer's certificate chain is trusted. crypto/tls separately verifies
// that the peer holds the leaf's private key.
func (p policy) verify(chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return errors.New("the peer presented no certificate")
	}
	leaf := chain[0]
	f := Fingerprint(sha256.Sum256(leaf.RawSubjectPublicKeyInfo))
	if p.pin != nil {
		if f == *p.pin {
			return nil
		}
		return &UntrustedError{Fingerprint: f}
	}
	if slices.Contains(p.trust.pins, f) {
		return nil
	}
	if len(p.trust.anchors) == 0 {
		return &UntrustedError{Fingerprint: f}
	}
	opts := x509.VerifyOptions{
		Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
		DNSName: p.name, KeyUsages: []x509.ExtKeyUsage{p.usage},
	}
	for _, a := range p.trust.anchors {
		opts.Roots.AddCert(a)
	}
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	if _, err := leaf.Verify(opts); err != nil {
		return &UntrustedError{Fingerprint: f, Err: err}
	}
	return nil
}

// Config returns the TLS configuration for dialling a. It returns ErrNoTrust if a has no pin and
// c.Trust is empty.
func (c ClientTLS) Config(a Address) (*tls.Config, error) {
	p := policy{trust: c.Trust, name: a.Host, usage: x509.ExtKeyUsageServerAuth}
	if a.Pinned {
		p.pin = &a.Pin
	} else if c.Trust.IsEmpty() {
		return nil, ErrNoTrust
	}
	conf := &tls.Config{
		MinVersion: tls.VersionTLS13,
		ServerName: a.Host,
		// The policy replaces crypto/tls's chain verification, which does not support pins.
		InsecureSkipVerify: true,
		VerifyConnection:   func(s tls.ConnectionState) error { return p.verify(s.PeerCertificates) },
	}
	if c.Identity != nil {
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			id, err := c.Identity.Current()
			if err != nil {
				return nil, err
			}
			return &id.cert, nil
		}
	}
	return conf, nil
}

// Config returns the TLS configuration of a binding.
func (s ServerTLS) Config() (*tls.Config, error) {
	if s.Identity == nil {
		return nil, ErrNoIdentity
	}
	if _, err := s.Identity.Current(); err != nil {
		return nil, err
	}
	conf := &tls.Config{
		MinVersion: tls.VersionTLS13,
		ClientAuth: tls.RequestClientCert,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			id, err := s.Identity.Current()
			if err != nil {
				return nil, err
			}
			return &id.cert, nil
		},
	}
	if s.Gate != nil {
		conf.ClientAuth = tls.RequireAnyClientCert
		conf.VerifyConnection = func(cs tls.ConnectionState) error {
			return s.Gate.Admit(sha256.Sum256(cs.PeerCertificates[0].RawSubjectPublicKeyInfo), cs.PeerCertificates)
		}
		return conf, nil
	}
	if s.ClientTrust == nil {
		return conf, nil
	}
	if s.ClientTrust.IsEmpty() {
		return nil, ErrNoTrust
	}
	p := policy{trust: *s.ClientTrust, usage: x509.ExtKeyUsageClientAuth}
	conf.ClientAuth = tls.RequireAnyClientCert
	conf.VerifyConnection = func(cs tls.ConnectionState) error { return p.verify(cs.PeerCertificates) }
	return conf, nil
}

package zmq

import (
	"cmp"
	"errors"
	"fmt"
	"net"

	"github.com/weir-agent/weir/weida/zmq/internal/zmtp"
)

// Security is a mechanism, with one side's role and credentials. The zero value is NULL. The role does not depend
// on which side binds. Invalid credentials are reported when the socket is created.
type Security struct {
	mechanism string
	isServer  bool
	err       error
	// handshake is nil for NULL. As a closure, it also keeps the credentials out of a printed Options.
	handshake func(*zmtp.Handshake) (*zmtp.Cipher, error)
}

// Peer describes a client to Options.Authorize.
type Peer struct {
	Address            net.Addr
	Identity           string // chosen by the peer, so it proves nothing
	Username, Password string // with PLAIN
	PublicKey          string // with CURVE, in Z85. The peer has proved that it has the secret key.
}

// PlainServer asks each client for a user name and a password, which Options.Authorize checks. Nothing is encrypted.
func PlainServer() Security {
	handshake := func(h *zmtp.Handshake) (*zmtp.Cipher, error) { return nil, h.PlainServer() }
	return Security{mechanism: zmtp.Plain, isServer: true, handshake: handshake}
}

// PlainClient sends a user name and a password of at most 255 bytes each, in clear text.
func PlainClient(username, password string) Security {
	if max(len(username), len(password)) > zmtp.MaxShortBytes {
		return Security{err: errors.New("a PLAIN user name or password has at most 255 bytes")}
	}
	handshake := func(h *zmtp.Handshake) (*zmtp.Cipher, error) { return nil, h.PlainClient(username, password) }
	return Security{mechanism: zmtp.Plain, handshake: handshake}
}

// NewCurveKeys returns a new key pair, each key as 40 characters of Z85, as in other ZeroMQ libraries.
func NewCurveKeys() (publicKey, secretKey string) {
	secret := zmtp.NewSecretKey()
	return secret.Public().Z85(), secret.Z85()
}

// CurveServer encrypts all traffic. Any client that knows the server's public key can connect, unless
// Options.Authorize checks the client's.
func CurveServer(secretKey string) Security {
	secret, err := zmtp.ParseKey(secretKey)
	if err != nil {
		return Security{err: fmt.Errorf("the CURVE secret key is invalid: %w", err)}
	}
	handshake := func(h *zmtp.Handshake) (*zmtp.Cipher, error) { return h.CurveServer(secret) }
	return Security{mechanism: zmtp.Curve, isServer: true, handshake: handshake}
}

// CurveClient encrypts all traffic, and talks only to servers that have the secret key for serverPublicKey.
func CurveClient(serverPublicKey, secretKey string) Security {
	server, err := zmtp.ParseKey(serverPublicKey)
	if err != nil {
		return Security{err: fmt.Errorf("the CURVE server's public key is invalid: %w", err)}
	}
	secret, err := zmtp.ParseKey(secretKey)
	if err != nil {
		return Security{err: fmt.Errorf("the CURVE secret key is invalid: %w", err)}
	}
	handshake := func(h *zmtp.Handshake) (*zmtp.Cipher, error) { return h.CurveClient(server, secret) }
	return Security{mechanism: zmtp.Curve, handshake: handshake}
}

func (s Security) isNull() bool {
	return s.handshake == nil
}

func (s Security) check(hasAuthorize bool) error {
	isClient := !s.isNull() && !s.isServer
	switch {
	case s.err != nil:
		return s.err
	case isClient && hasAuthorize:
		return fmt.Errorf("a %s client never calls Authorize; set it on the server", s.mechanism)
	case s.mechanism == zmtp.Plain && s.isServer && !hasAuthorize:
		return errors.New("a PLAIN server needs Authorize to check passwords")
	}
	return nil
}

func (s Security) greeting() zmtp.Greeting {
	return zmtp.Greeting{Major: 3, Minor: 1, Mechanism: cmp.Or(s.mechanism, zmtp.Null), AsServer: s.isServer}
}

// serves reports whether this side is the server of a connection's handshake.
func (s Security) serves(accepted bool) bool {
	if s.isNull() {
		return accepted
	}
	return s.isServer
}

// shake runs the handshake. The cipher is nil unless the mechanism encrypts.
func (s Security) shake(h *zmtp.Handshake, accepted bool) (*zmtp.Cipher, error) {
	switch {
	case !s.isNull():
		return s.handshake(h)
	case accepted:
		return nil, h.NullServer()
	default:
		return nil, h.NullClient()
	}
}

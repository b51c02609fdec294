package identity

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-agent/weir/weida/internal/localtransport"
	"github.com/weir-agent/weir/weida/transport"
)

// Address schemes. Each selects one transport, with no fallback to another.
const (
	// Scheme selects QUIC.
	Scheme = "weida"
	// SchemeInproc selects the in-process transport.
	SchemeInproc = "weida+inproc"
	// SchemeUnix selects a Unix socket.
	SchemeUnix = "weida+unix"
	// SchemePipe selects a Windows named pipe.
	SchemePipe = "weida+pipe"
	// SchemeWeb selects a WebSocket over HTTPS; see package weida/web.
	SchemeWeb = "web"
)

// Carrier identifies the transport of an address.
type Carrier uint8

// The carriers, in the order of the schemes.
const (
	OverQUIC Carrier = iota
	OverInproc
	OverUnix
	OverPipe
	OverWeb
)

// Scheme returns the scheme of a carrier.
func (c Carrier) Scheme() string {
	return [...]string{Scheme, SchemeInproc, SchemeUnix, SchemePipe, SchemeWeb}[c]
}

const (
	// MaxPathBytes is the maximum length of an endpoint path.
	MaxPathBytes = 512
	// maxHostBytes is the maximum length of a DNS name.
	maxHostBytes = 253
)

// Errors from ParseAddress and CheckPath wrap one of these.
var (
	// ErrInvalidAddress: the address does not follow the grammar.
	ErrInvalidAddress = errors.New("invalid address")
	// ErrInvalidEndpointPath: the path is empty, too long or malformed.
	ErrInvalidEndpointPath = errors.New("invalid endpoint path")
	// ErrInvalidFingerprint: the fingerprint is not "sha256:" and 64 lower-case hexadecimal digits.
	ErrInvalidFingerprint = transport.ErrFingerprint
)

// Address identifies a listener, an endpoint on it and, optionally, the key that the listener must
// authenticate with:
//
//	weida://[sha256:<64 hex>@]host:port/path
//	weida+inproc://bus/path
//	weida+unix://<percent-encoded socket path>/path
//	weida+pipe://name/path
//	web://[sha256:<64 hex>@]host:port/path
//
// It is comparable.
type Address struct {
	// Carrier determines which fields are set: Pin, Pinned, Host and Port for OverQUIC and OverWeb,
	// and Local otherwise.
	Carrier Carrier
	// Local is the bus name, pipe name or socket path.
	Local string
	// Pin is the only key accepted if Pinned is set. It overrides any Trust.
	Pin    Fingerprint
	Pinned bool
	// Host is the host name or IP address as written, without IPv6 brackets. A certificate verified
	// against an anchor must be valid for it.
	Host string
	// Port is 1 to 65535.
	Port uint16
	// Path names the endpoint. It begins with a slash and is otherwise opaque.
	Path string
}

// ParseAddress parses an address (docs/weida/protocol.md, "Addresses"). Its error wraps
// ErrInvalidAddress, ErrInvalidFingerprint or ErrInvalidEndpointPath.
func ParseAddress(s string) (Address, error) {
	scheme, rest, ok := strings.Cut(s, "://")
	if !ok {
		return Address{}, fmt.Errorf("%w: must begin with %s://", ErrInvalidAddress, Scheme)
	}
	authority, path := rest, ""
	if i := strings.IndexByte(rest, '/'); i >= 0 {
		authority, path = rest[:i], rest[i:]
	}
	a := Address{Path: path}
	var err error
	switch scheme {
	case Scheme:
		err = a.setRemote(authority)
	case SchemeWeb:
		a.Carrier = OverWeb
		err = a.setRemote(authority)
	case SchemeInproc:
		a.Carrier, a.Local = OverInproc, authority
		err = CheckBus(authority)
	case SchemeUnix:
		a.Carrier = OverUnix
		a.Local, err = socketPath(authority)
	case SchemePipe:
		a.Carrier, a.Local = OverPipe, authority
		err = CheckPipe(authority)
	default:
		err = errors.New("unknown scheme")
	}
	if err != nil {
		return Address{}, fmt.Errorf("%w: %w", ErrInvalidAddress, err)
	}
	if err := CheckPath(path); err != nil {
		return Address{}, err
	}
	return a, nil
}

// setRemote parses the authority of a QUIC or web address.
func (a *Address) setRemote(authority string) error {
	if pin, host, ok := strings.Cut(authority, "@"); ok {
		f, err := ParseFingerprint(pin)
		if err != nil {
			return err
		}
		a.Pin, a.Pinned, authority = f, true, host
	}
	var err error
	a.Host, a.Port, err = splitHostPort(authority)
	return err
}

// CheckBus validates a bus name for use in an address. In-process addresses cannot have a pin.
func CheckBus(name string) error {
	if strings.ContainsAny(name, "/@") {
		return errors.New("the bus name must not contain / or @")
	}
	return localtransport.CheckBus(name)
}

// socketPath decodes and validates a socket path. Unix addresses cannot have a pin.
func socketPath(authority string) (string, error) {
	if strings.Contains(authority, "@") {
		return "", errors.New("@ in the socket path must be percent-encoded")
	}
	path, err := url.PathUnescape(authority)
	if err != nil {
		return "", err
	}
	return path, localtransport.CheckSocket(path)
}

// CheckPipe validates a pipe name for use in an address. Pipe addresses cannot have a pin.
func CheckPipe(name string) error {
	if strings.ContainsAny(name, "/@") {
		return errors.New("the pipe name must not contain / or @")
	}
	return localtransport.CheckPipe(name)
}

// splitHostPort parses "host:port" or "[IPv6]:port".
func splitHostPort(s string) (string, uint16, error) {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, errors.New("expected host:port or [IPv6]:port")
	}
	if strings.HasPrefix(s, "[") {
		if ip, err := netip.ParseAddr(host); err != nil || !ip.Is6() {
			return "", 0, errors.New("the host in brackets is not an IPv6 address")
		}
	} else if err := checkHost(host); err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 || port[0] == '0' || port[0] == '+' {
		return "", 0, errors.New("the port is not a number from 1 to 65535")
	}
	return host, uint16(n), nil
}

// checkHost checks the length and characters of a host name or IPv4 address. It leaves the rest to
// the resolver.
func checkHost(host string) error {
	if host == "" || len(host) > maxHostBytes {
		return fmt.Errorf("the host must be 1 to %d bytes long", maxHostBytes)
	}
	for _, c := range []byte(host) {
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '-', c == '.', c == '_':
		default:
			return fmt.Errorf("the host contains the invalid byte 0x%02x", c)
		}
	}
	return nil
}

// CheckPath validates an endpoint path. The path must begin with a slash, be valid UTF-8 of at most
// MaxPathBytes bytes, and contain no byte below 0x20. The error wraps ErrInvalidEndpointPath.
func CheckPath(path string) error {
	switch {
	case !strings.HasPrefix(path, "/"):
		return fmt.Errorf("%w: must begin with a slash", ErrInvalidEndpointPath)
	case len(path) > MaxPathBytes:
		return fmt.Errorf("%w: longer than %d bytes", ErrInvalidEndpointPath, MaxPathBytes)
	case !utf8.ValidString(path):
		return fmt.Errorf("%w: not valid UTF-8", ErrInvalidEndpointPath)
	case strings.ContainsFunc(path, func(r rune) bool { return r < 0x20 }):
		return fmt.Errorf("%w: contains a control character", ErrInvalidEndpointPath)
	}
	return nil
}

// Authority returns the part between the scheme and the path, without the pin: host:port (with an
// IPv6 address in brackets), the bus or pipe name, or the percent-encoded socket path.
func (a Address) Authority() string {
	switch a.Carrier {
	case OverUnix:
		return strings.ReplaceAll(url.PathEscape(a.Local), "@", "%40")
	case OverInproc, OverPipe:
		return a.Local
	case OverQUIC, OverWeb:
	}
	return net.JoinHostPort(a.Host, strconv.FormatUint(uint64(a.Port), 10))
}

// WithPin returns a copy of a that is pinned to f.
func (a Address) WithPin(f Fingerprint) Address {
	a.Pin, a.Pinned = f, true
	return a
}

// String formats the address in the syntax that ParseAddress accepts.
func (a Address) String() string {
	pin := ""
	if a.Pinned {
		pin = a.Pin.String() + "@"
	}
	return a.Carrier.Scheme() + "://" + pin + a.Authority() + a.Path
}

package httpsource

import (
	"net"
	"net/textproto"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/storedhttp"
	"github.com/weir-agent/weir/internal/unixsocket"
	"github.com/weir-agent/weir/sinks/setup"
	"github.com/weir-agent/weir/wab/record"
)

// The values of Options.Format.
const (
	FormatRequest = "request"
	FormatRecord  = "record"
	FormatLines   = "lines"
)

// MaxBodyBytes is the largest body that fits in a record together with the request's target and
// headers.
const MaxBodyBytes = record.MaxBytes - storedhttp.Overhead

// minMemoryBytes is the smallest budget: enough to store one whole request of any size.
const minMemoryBytes = 3 * record.MaxBytes

// Options configures the source. Only Listen is required. Zero fields get their defaults; Declare
// describes each field.
type Options struct {
	Listen              string
	Mode, Group         string // for a Unix socket
	Format              string
	Headers             []string
	TokenFile, TokenEnv string
	MaxConnections      int
	MaxBodyBytes        int
	MemoryBytes         int
	Timeout             time.Duration
}

// Declare declares the settings of the section [source.http].
func (o *Options) Declare(s *setting.Section) {
	s.Text("listen", &o.Listen, "", "Where to listen: a loopback address with a port, like 127.0.0.1:4318, or the "+
		"absolute path of a Unix socket. Empty: the HTTP source is disabled.")
	s.Choice("mode", &o.Mode, "Who can connect to a Unix socket, as for socket.mode: 0600, 0660 or 0666.",
		unixsocket.ModeOwner, unixsocket.ModeGroup, unixsocket.ModeEverybody)
	s.Text("group", &o.Group, "", "The group of a Unix socket, as for socket.group.")
	s.Choice("format", &o.Format, "What becomes a record: request (the whole request, for a sink.http with "+
		"the same format), record (the body) or lines (each line of the body).",
		FormatRequest, FormatRecord, FormatLines)
	s.Texts("headers", &o.Headers, nil, "For format request: the headers to store in addition to Content-Type and "+
		"Content-Encoding. Empty: all except Authorization. Cookies are never stored.")
	setup.DeclareSecret(s, "token", "a token that each request must have in Authorization", &o.TokenFile, &o.TokenEnv)
	s.Int("max_connections", &o.MaxConnections, 256,
		"Maximum open connections. Further connections get 503.").Between(1, 65536)
	s.Bytes("max_body_bytes", &o.MaxBodyBytes, MaxBodyBytes, "Maximum size of a request body.").Between(1, MaxBodyBytes)
	s.Bytes("memory_bytes", &o.MemoryBytes, 64<<20, "Memory budget shared by all requests. A request that does "+
		"not fit gets 503, or 413 if it alone exceeds the budget.").AtLeast(minMemoryBytes)
	s.Time("timeout", &o.Timeout, 30*time.Second, "Timeout for reading a request.").AtLeast(time.Millisecond)
}

// Check validates the options and returns all errors, joined. Each starts with its configuration
// key. Check does no I/O.
func (o *Options) Check() error {
	set := *o
	return set.complete().Err()
}

// complete applies defaults and validates the options.
func (o *Options) complete() *setting.Faults {
	f := setting.Complete("source.http", o)
	o.token().Check(f, "token")
	if o.Listen == "" {
		f.Add("listen", "is required")
	} else if !filepath.IsAbs(o.Listen) {
		o.checkAddress(f)
		f.If(o.Mode != unixsocket.ModeOwner || o.Group != "", "mode",
			"and group apply only to a Unix socket")
	}
	o.Headers = slices.Clone(o.Headers)
	for i, name := range o.Headers {
		canonical := textproto.CanonicalMIMEHeaderKey(strings.TrimSpace(name))
		o.Headers[i] = canonical
		f.If(!storedhttp.Carried(canonical), "headers", "%s is never stored", canonical)
		f.If(canonical == "Authorization" && o.token().Set(), "headers",
			"Authorization carries weir's own token and cannot be forwarded")
	}
	return f
}

func (o *Options) token() setup.Secret { return setup.Secret{File: o.TokenFile, Env: o.TokenEnv} }

// checkAddress allows only loopback addresses. weir takes responsibility for every request it
// accepts, and this source cannot identify remote clients.
func (o *Options) checkAddress(f *setting.Faults) {
	host, port, err := net.SplitHostPort(o.Listen)
	if err != nil || port == "" {
		f.Add("listen", "%q is neither host:port, like 127.0.0.1:4318, nor the absolute path of a socket", o.Listen)
		return
	}
	if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		f.Add("listen", "%q is not a loopback address: use 127.0.0.1, [::1] or localhost", o.Listen)
	}
}

package httpsource

import (
	"cmp"
	"math"
	"net"
	"net/textproto"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/internal/system/unixsocket"
	"github.com/weir-agent/weir/sources"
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

	CertFile, KeyFile, CAFile string
	Hosts                     []string
	AllowUnauthenticated      bool
	ForwardAuthorization      bool
	TenantHeaders             []string
	IgnoreHeaders             []string
	WritePaths                []string

	SigningSecretFile, SigningSecretEnv string
	SigningScheme, SigningHeader        string

	// Name tells the source's idempotency keys from those of other sources in the same log.
	Name string
	// Route, if not nil, returns the log for the requests with a path, or nil to refuse them.
	Route func(path string) sources.Log
	// Refused, if not nil, is called for each request or connection that the source turns away. It is
	// not called when the log fails.
	Refused func(Refusal)
	// Stored, if not nil, is called for each stored request, with the time since its body arrived. Like Route, it
	// must be quick, because one goroutine may serve many senders.
	Stored func(records int, took time.Duration)
	// Ready, if not nil, reports whether the log accepts records. The source then answers GET /readyz, which anyone
	// may request, so Ready must be cheap.
	Ready func() bool
}

// Declare declares the settings of the section [source.http].
func (o *Options) Declare(s *setting.Section) {
	s.Text("listen", &o.Listen, "", "An address like 127.0.0.1:4318, or the absolute path of a Unix socket. Empty: "+
		"disabled.")
	s.Choice("format", &o.Format, "What becomes a record: request (the whole request, for a sink.http with "+
		"the same format), record (the body) or lines (each line of the body).",
		FormatRequest, FormatRecord, FormatLines)
	s.Texts("write_paths", &o.WritePaths, nil, "Paths whose requests are stored although they look like queries, "+
		"such as /jobs/_search. Each includes the paths below it, so \"/\" stands for all.")
	o.declareServer(s)
	o.declareSigning(s)
	s.Int("max_connections", &o.MaxConnections, 256,
		"Maximum open connections. A further connection replaces an idle one, or with a signing secret one that has "+
			"shown no valid signature, or else gets 503.").Between(1, 65536)
	s.Bytes("max_body_bytes", &o.MaxBodyBytes, MaxBodyBytes, "Maximum size of a request body.").Between(1, MaxBodyBytes)
	s.Bytes("memory_bytes", &o.MemoryBytes, 64<<20, "Memory budget shared by all requests. A request that does "+
		"not fit gets 503, or 413 if it alone exceeds the budget.").AtLeast(minMemoryBytes)
}

// declareServer declares the settings that do not depend on the protocol.
func (o *Options) declareServer(s *setting.Section) {
	s.Choice("mode", &o.Mode, "Who can connect to a Unix socket, as for socket.mode: 0600, 0660 or 0666.",
		unixsocket.ModeOwner, unixsocket.ModeGroup, unixsocket.ModeEverybody)
	s.Text("group", &o.Group, "", "The group of a Unix socket, as for socket.group.")
	s.Texts("headers", &o.Headers, nil, "The headers to store with a whole request, in addition to Content-Type and "+
		"Content-Encoding. Empty: all except Authorization. Cookies are never stored.")
	s.Texts("tenant_headers", &o.TenantHeaders, nil, "Headers that distinguish two requests with the same "+
		"Idempotency-Key, even if ignore_headers or the built-in list of tracing, proxy and retry headers "+
		"names them.")
	s.Texts("ignore_headers", &o.IgnoreHeaders, nil, "Headers that may differ between retries of a request with an "+
		"Idempotency-Key, in addition to known tracing, proxy and retry headers. One * in a name matches any text.")
	s.Bool("forward_authorization", &o.ForwardAuthorization, "Store the Authorization header and forward it to the "+
		"sink. The sender's credential is then stored in the WAL and in dead letters.")
	secret.Declare(s, "token",
		"a token that each request must send in its Authorization header", &o.TokenFile, &o.TokenEnv)
	s.Text("cert_file", &o.CertFile, "", "weir's certificate, PEM, with its chain. Setting it enables TLS. The TLS "+
		"files are reloaded for each connection.")
	s.Text("key_file", &o.KeyFile, "",
		"Private key of the certificate, PEM, or credential:NAME for a systemd credential.").NamesSecret()
	s.Text("ca_file", &o.CAFile, "",
		"Certificate authorities for mutual TLS (mTLS), PEM. Each sender must present a certificate signed by one of "+
			"them.")
	s.Texts("hosts", &o.Hosts, nil, "Host names that senders may use besides localhost and IP addresses, or \"*\" for "+
		"any. An empty list allows no other names, except on a non-loopback address with authentication, "+
		"or with a signing secret, where it allows all.")
	s.Bool("allow_unauthenticated", &o.AllowUnauthenticated, "Listen on an address other than loopback without a "+
		"token or client certificates. Anyone who can reach the address can then fill the WAL and write to the "+
		"sinks.")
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
	f.If(o.Listen == "", "listen", "is required")
	if o.Listen != "" {
		o.checkServer(f, o.Listen)
	}
	o.checkSigning(f)
	f.If(o.ForwardAuthorization && o.Format != FormatRequest, "forward_authorization", "needs format request")
	for _, path := range o.WritePaths {
		f.If(!strings.HasPrefix(path, "/"), "write_paths", "%q does not begin with /", path)
	}
	return f
}

// checkServer validates the settings of declareServer, for a source that listens on addresses.
func (o *Options) checkServer(f *setting.Faults, addresses ...string) {
	o.token().Check(f, "token")
	o.files().Check(f)
	f.If(o.CAFile != "" && o.CertFile == "", "ca_file", "needs cert_file and key_file")
	for _, address := range addresses {
		o.checkAddress(f, address)
	}
	f.If(!slices.ContainsFunc(addresses, filepath.IsAbs) && (o.Mode != unixsocket.ModeOwner || o.Group != ""), "mode",
		"and group apply only to a Unix socket")
	for _, host := range o.Hosts {
		f.If(host != "*" && (host == "" || strings.ContainsAny(host, ":/* ")), "hosts",
			"%q is neither a name without a port, like weir.example.com, nor \"*\"", host)
	}
	const ownToken = "Authorization carries weir's own token and cannot be forwarded"
	f.If(o.ForwardAuthorization && o.token().Set(), "forward_authorization", ownToken)
	o.Headers = slices.Clone(o.Headers)
	for i, name := range o.Headers {
		canonical := textproto.CanonicalMIMEHeaderKey(strings.TrimSpace(name))
		o.Headers[i] = canonical
		f.If(!storedhttp.Carried(canonical), "headers", "%s is never stored", canonical)
		f.If(canonical == "Authorization" && o.token().Set(), "headers", ownToken)
	}
}

func (o *Options) token() secret.Text { return secret.Text{File: o.TokenFile, Env: o.TokenEnv} }

func (o *Options) files() secret.TLS {
	return secret.TLS{CertFile: o.CertFile, KeyFile: o.KeyFile, CAFile: o.CAFile}
}

// authenticates reports whether a sender has to prove who it is.
func (o *Options) authenticates() bool {
	return o.token().Set() || o.CAFile != "" || o.signingSecret().Set()
}

// checkAddress keeps an address from being open to the network by mistake: weir takes responsibility
// for every request it accepts.
func (o *Options) checkAddress(f *setting.Faults, address string) {
	if _, port, err := net.SplitHostPort(address); !filepath.IsAbs(address) && (err != nil || port == "") {
		f.Add("listen", "%q is neither host:port, like 127.0.0.1:4318, nor the absolute path of a socket", address)
	} else if isOpen(address) && !o.authenticates() && !o.AllowUnauthenticated {
		f.Add("listen", "%q is not a loopback address: set token_file or ca_file, or else allow_unauthenticated = true. "+
			"For webhooks, set source.http.signing_secret_file", address)
	}
}

// isOpen reports whether other machines may be able to reach a valid address.
func isOpen(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return !filepath.IsAbs(address) && host != "localhost" && !net.ParseIP(host).IsLoopback()
}

// Connections returns the limit on open connections. If MaxConnections is 0, it is that of the OTLP source: enough
// for 1,000 pods with a connection for each signal, as far as the limit on open files leaves room.
func (o *Options) Connections() int {
	const least, most, leftToOthers = 256, 4096, 4096
	var files syscall.Rlimit
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) // without it, the least applies
	spare := (int(min(files.Cur, math.MaxInt32)) - leftToOthers) / 2
	return cmp.Or(o.MaxConnections, min(max(spare, least), most))
}

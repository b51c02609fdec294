package tlssource

import (
	"encoding/hex"
	"net"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
)

// pinPrefix marks an entry of Options.Clients as a pinned key.
const pinPrefix = "sha256:"

func isPin(client string) bool { return strings.HasPrefix(client, pinPrefix) }

// Options configures the listener and which clients it accepts. Zero fields get their defaults;
// Declare describes each field.
type Options struct {
	Listen                    string
	CertFile, KeyFile, CAFile string
	Clients                   []string
	MaxConnections            int
	Timeout                   time.Duration
}

// Declare declares the settings of the section [listener.tls].
func (o *Options) Declare(s *setting.Section) {
	s.Text("listen", &o.Listen, "", "Address to listen on, like :7443. Empty: remote producers cannot push.")
	s.Text("cert_file", &o.CertFile, "", "weir's certificate, PEM, with its chain. It must be valid for the name "+
		"that producers connect to. All files are reloaded for each connection.")
	s.Text("key_file", &o.KeyFile, "",
		"Private key of the certificate, PEM, or credential:NAME for a systemd credential.").
		NamesSecret()
	s.Text("ca_file", &o.CAFile, "",
		"Certificate authorities for producer certificates, PEM. Empty: only the keys in clients can push.")
	s.Texts("clients", &o.Clients, nil, "Clients that may push: common names, DNS names and URIs in certificates "+
		"signed by ca_file, and pinned keys (sha256: and 64 hex digits), which are accepted with any certificate. "+
		"Empty: every certificate signed by ca_file.")
	s.Int("max_connections", &o.MaxConnections, 256, "Maximum open connections, including those still in the "+
		"handshake. The socket's connection limits also apply to them.").Between(1, 65536)
	s.Time("timeout", &o.Timeout, 10*time.Second, "Timeout for the TLS handshake.").AtLeast(time.Millisecond)
}

// Check validates the options and returns all errors, joined. Each starts with its configuration
// key. Check does no I/O.
func (o *Options) Check() error {
	set := *o
	return set.complete().Err()
}

func (o *Options) complete() *setting.Faults {
	f := setting.Complete("listener.tls", o)
	if _, port, err := net.SplitHostPort(o.Listen); err != nil || port == "" {
		f.Add("listen", "%q is not host:port, like :7443", o.Listen)
	}
	f.If(o.CertFile == "" || o.KeyFile == "", "cert_file", "and key_file are required")
	pins := 0
	for _, c := range o.Clients {
		pin, ok := strings.CutPrefix(c, pinPrefix)
		if !ok {
			continue
		}
		pins++
		if b, err := hex.DecodeString(pin); err != nil || len(b) != 32 {
			f.Add("clients", "%q is not %s and 64 hex digits", c, pinPrefix)
		}
	}
	f.If(o.CAFile == "" && len(o.Clients) == 0, "ca_file", "is required unless clients lists pinned keys")
	f.If(o.CAFile == "" && pins < len(o.Clients), "clients", "has names, which need ca_file")
	return f
}

func (o *Options) files() secret.TLS {
	return secret.TLS{CertFile: o.CertFile, KeyFile: o.KeyFile, CAFile: o.CAFile}
}

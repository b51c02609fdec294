package weidasource

import (
	"net"
	"path/filepath"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/peers"
)

// PlainPath is the path by which sinks select the records that are no requests.
const PlainPath = "/records"

// Options is the section [source.weida]. Declare describes each field.
type Options struct {
	Listen, WebListen []string
	Path              string
	Peers             []string
	CAFile            string
	Anybody           bool
	MaxConnections    int
	ForgetStopped     bool

	URL string

	IdentityDir string
}

// Declare declares the settings.
func (o *Options) Declare(s *setting.Section) {
	s.Texts("listen", &o.Listen, nil, `UDP addresses on which the hub listens for edges, like ["0.0.0.0:7443"].`)
	s.Texts("web_listen", &o.WebListen, nil,
		"TCP addresses for edges whose network blocks UDP. They may be the same as listen.")
	s.Text("path", &o.Path, PlainPath, "Path component of the hub's URL.")
	s.Texts("peers", &o.Peers, nil, "The edges that are authorized to send. "+peers.Help+" The word shared says that "+
		"several machines use the key on purpose.").Reloads()
	s.Text("ca_file", &o.CAFile, "", "PEM file of the CAs whose certificates authorize an edge without an entry in "+
		"peers. The certificate's common name becomes the peer name.").Reloads()
	s.Bool("anybody", &o.Anybody, "Authorize every client that can reach the address, whatever its key.").Reloads()
	s.Int("max_connections", &o.MaxConnections, 4096, "Maximum connections per address.").AtLeast(1)
	s.Bool("forget_stopped", &o.ForgetStopped, "Remove an edge from the status and the metrics once it has stopped with "+
		"a backlog of 0, unless it has an entry in peers. Set this for a fleet whose machines come and go.")
	s.Text("url", &o.URL, "", "Instead of listening, consume this queue: weida://sha256:FINGERPRINT@host:7443/queue, "+
		"or its web:// or weida+unix:// address. Commas separate the nodes of a cluster.")
	s.Text("identity_dir", &o.IdentityDir, "", "Directory of this weir's key, which is created if needed. Empty: "+
		"identity in the data directory.")
}

// SetDataFolder defaults IdentityDir to a subdirectory of the data directory dir.
func (o *Options) SetDataFolder(dir string) {
	if o.IdentityDir == "" {
		o.IdentityDir = filepath.Join(dir, "identity")
	}
}

// On reports whether the options describe a source.
func (o *Options) On() bool { return o.listens() || o.URL != "" }

func (o *Options) listens() bool { return len(o.Listen)+len(o.WebListen) > 0 }

func (o *Options) urls() (urls []string) {
	for url := range strings.FieldsFuncSeq(o.URL, func(c rune) bool { return c == ',' }) {
		urls = append(urls, strings.TrimSpace(url))
	}
	return urls
}

func (o *Options) peers() peers.Config {
	return peers.Config{Entries: o.Peers, CAFile: o.CAFile, Anybody: o.Anybody}
}

// Check returns all faults, joined. Each starts with its configuration key.
func (o Options) Check() error { return o.complete() }

func (o *Options) complete() error {
	f := setting.Complete("source.weida", o)
	f.If(!o.listens() && len(o.urls()) == 0, "listen", "is required, unless url names a queue to consume")
	f.If(o.listens() && o.URL != "", "url", "conflicts with listen and web_listen: give each its own [[source]]")
	for key, list := range map[string][]string{"listen": o.Listen, "web_listen": o.WebListen} {
		for _, addr := range list {
			_, port, err := net.SplitHostPort(addr)
			f.If(err != nil || port == "", key, `%q is not host:port, like "0.0.0.0:7443"`, addr)
		}
	}
	f.If(weida.CheckPath(o.Path) != nil, "path", "%q is not a path like %s", o.Path, PlainPath)
	if err := peers.Check(o.Peers); err != nil {
		f.Add("peers", "%w", err)
	} else if err := o.peers().Check(); err != nil {
		f.Add("ca_file", "%w", err)
	}
	admits := len(o.Peers) > 0 || o.CAFile != "" || o.Anybody
	f.If(admits && !o.listens(), "peers", "has no effect without listen, nor have ca_file and anybody: a queue's "+
		"producers are admitted and named in the broker's trust.peers")
	for _, url := range o.urls() {
		addr, err := weida.ParseAddress(url)
		switch {
		case err != nil:
			f.Add("url", "%w: expected weida://sha256:FINGERPRINT@host:7443/queue", err)
		case !addr.Pinned && addr.Carrier != weida.OverUnix:
			f.Add("url", "does not identify the broker: use the address that it prints, with its fingerprint")
		}
	}
	return f.Err()
}

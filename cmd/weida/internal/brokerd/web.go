package brokerd

import (
	"fmt"
	"log/slog"
	"net"
	"slices"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/web"
)

// Web is the [web] section.
type Web struct {
	Listen, ListenPlain []string
	Origins             []string
	CertFile, KeyFile   string
	WebTransport        bool
}

func (w *Web) declare(s *setting.Section) {
	s.Texts("listen", &w.Listen, nil, "TCP addresses for HTTPS, like \"0.0.0.0:443\".").
		Short("web-listen", "")
	s.Texts("listen_plain", &w.ListenPlain, nil, "TCP addresses for plain HTTP, behind a reverse proxy that "+
		"terminates TLS. Browser tokens and messages are not encrypted between the proxy and the broker.")
	s.Texts("origins", &w.Origins, nil, "Web origins that are allowed to connect, like \"https://app.example.com\". "+
		"\"*\" allows all origins. Empty: browsers cannot connect.")
	s.Text("cert_file", &w.CertFile, "", "PEM file of the certificate chain for HTTPS, which browsers must trust. "+
		"It is read again when it changes. Empty: the broker's own certificate.")
	s.Text("key_file", &w.KeyFile, "", "PEM file of the certificate's private key, with mode 0600.")
	s.Bool("webtransport", &w.WebTransport, "Also serve WebTransport on the UDP ports of listen, which must differ "+
		"from those of broker.listen.")
}

func (w *Web) addresses() []string { return slices.Concat(w.Listen, w.ListenPlain) }

func (w *Web) check(l *setting.Loader) {
	for key, list := range map[string][]string{"web.listen": w.Listen, "web.listen_plain": w.ListenPlain} {
		for _, addr := range list {
			_, port, err := net.SplitHostPort(addr)
			l.If(err != nil || port == "", key, `%q is not host:port, like "0.0.0.0:443"`, addr)
		}
	}
	err := web.Options{Origins: w.Origins}.Check()
	l.If(err != nil, "web.origins", "%w", err)
	l.If(len(w.Origins) > 0 && len(w.addresses()) == 0, "web.origins", "needs web.listen or web.listen_plain")
	l.If(w.WebTransport && len(w.Listen) == 0, "web.webtransport", "needs web.listen")
	l.If(w.CertFile == "" && w.KeyFile != "", "web.key_file", "needs web.cert_file")
	switch {
	case w.CertFile == "":
	case w.KeyFile == "" || len(w.Listen) == 0:
		l.If(true, "web.cert_file", "needs web.key_file and web.listen")
	default:
		_, err := w.identity()
		l.If(err != nil, "web.cert_file", "%w", err)
	}
}

func (w *Web) identity() (*weida.Identity, error) {
	return weida.IdentityFromFiles(w.CertFile, w.KeyFile)
}

// bind binds l to the addresses, and returns a base URL for each that serves HTTPS.
func (w *Web) bind(l *weida.Listener, conf weida.ServerTLS, key weida.Fingerprint, log *slog.Logger) (
	bases []string, err error,
) {
	o := web.Options{Origins: w.Origins, Log: log}
	if w.CertFile != "" {
		o.Certificate, err = follow(log, "web.cert_file", w.identity, w.CertFile, w.KeyFile)
		if err != nil {
			return nil, err
		}
	}
	for i, addr := range w.addresses() {
		o.Plain = i >= len(w.Listen)
		o.WebTransport = w.WebTransport && !o.Plain
		b, err := web.Bind(l, addr, conf, o)
		if err != nil {
			return nil, fmt.Errorf("web: %w", err)
		}
		if !o.Plain {
			bases = append(bases, fmt.Sprintf("web://%v@%s", key, dialable(b.Addr())))
		}
	}
	return bases, nil
}

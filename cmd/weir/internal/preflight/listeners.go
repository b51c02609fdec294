package preflight

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/system/freebind"
	"github.com/weir-agent/weir/internal/system/unixsocket"
	"github.com/weir-agent/weir/sources/httpsource"
	"github.com/weir-agent/weir/sources/weidasource"
)

// listeners checks the addresses that a start listens on, in its order.
type listeners struct {
	*checker
	paths map[string]string // the key of each Unix socket
	ports []listener
}

type listener struct {
	key, network, host string
	port               int
}

func (c *checker) checkListeners() {
	l := &listeners{checker: c, paths: map[string]string{}}
	cfg := c.cfg
	l.onPort("admin.listen", "tcp", cfg.Admin.Listen)
	l.onPath("admin.socket", cfg.Admin.Socket, "")
	for _, s := range cfg.AllSources() {
		switch o := s.Options().(type) {
		case *httpsource.Options:
			l.onEither("source.http.listen", o.Group, o.Listen)
		case *httpsource.OTLPOptions:
			l.onEither("source.otlp.listen", o.Server.Group, o.Listen...)
		case *weidasource.Options:
			l.onPort("source.weida.listen", "udp", o.Listen...)
			l.onPort("source.weida.web_listen", "tcp", o.WebListen...)
		}
	}
	l.onPath("socket.path", cfg.Socket.Path, cfg.Socket.Group)
	l.onPort("listener.tls.listen", "tcp", cfg.TLS.Listen)
}

func (l *listeners) onEither(key, group string, addresses ...string) {
	for _, address := range addresses {
		if filepath.IsAbs(address) {
			l.onPath(key, address, group)
		} else {
			l.onPort(key, "tcp", address)
		}
	}
}

func (l *listeners) onPath(key, path, group string) {
	l.note(key, cmp.Or(
		because(thisMachine, unixsocket.CheckPath(path)), // the limit depends on the system
		claim(l.paths, absolute(path), key),
		l.dirWithParents(filepath.Dir(path), shared),
		because(thisMachine, unixsocket.CheckLeftovers(path, unixsocket.AnyUser)),
		because(thisUser, unixsocket.CheckLeftovers(path, os.Geteuid())),
	))
	if group != "" {
		l.note(key, because(thisMoment, unixsocket.CheckGroup(group)))
	}
}

func (l *listeners) onPort(key, network string, addresses ...string) {
	for _, address := range addresses {
		host, service, err := net.SplitHostPort(address)
		if err != nil { // it is empty, because the configuration is valid
			continue
		}
		port, err := net.LookupPort(network, service)
		if _, notNumeric := strconv.Atoi(service); err != nil && notNumeric != nil {
			l.note(key, because(thisMoment, err)) // another machine may know the name
			continue
		}
		next := listener{key: key, network: network, host: host, port: port}
		l.note(key, cmp.Or(because(settings, err), l.conflict(next), notLocal(host)))
		l.ports = append(l.ports, next)
	}
}

func (l *listeners) conflict(next listener) *obstacle {
	for _, other := range l.ports {
		samePort := next.port != 0 && next.port == other.port && next.network == other.network
		sameHost := next.host == other.host || isWildcard(next.host) || isWildcard(other.host)
		if samePort && sameHost {
			err := fmt.Errorf("port %d is also used by %s: give each its own", next.port, other.key)
			return &obstacle{settings, err}
		}
	}
	return nil
}

// isWildcard reports whether a listener on host takes its port on all addresses. Other systems than Linux still let
// a listener on one address have the same port.
func isWildcard(host string) bool {
	ip, err := netip.ParseAddr(host)
	isUnspecified := err == nil && ip.IsUnspecified()
	return runtime.GOOS == "linux" && (host == "" || isUnspecified)
}

// notLocal returns an obstacle if host is an IP address of another machine. It looks up no name.
func notLocal(host string) *obstacle {
	if !freebind.Enabled() && freebind.IsMissing(host) {
		return &obstacle{thisMoment, fmt.Errorf("%s is not an address of this machine", host)}
	}
	return nil
}

// Addresses returns what a start listens on, apart from weir's own two sockets. An address may be empty or a path.
func Addresses(cfg *config.Config) []string {
	all := []string{cfg.Admin.Listen, cfg.TLS.Listen}
	for _, s := range cfg.AllSources() {
		switch o := s.Options().(type) {
		case *httpsource.Options:
			all = append(all, o.Listen)
		case *httpsource.OTLPOptions:
			all = append(all, o.Listen...)
		case *weidasource.Options:
			all = slices.Concat(all, o.Listen, o.WebListen)
		}
	}
	return all
}

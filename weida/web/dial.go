package web

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/internal/rotation"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/web/internal/mux"
)

// Dial is the value for weida.Options.DialWeb; the runtime calls it. It connects through the proxy
// that HTTPS_PROXY and NO_PROXY name, as net/http does.
func Dial(ctx context.Context, host *session.Host, a weida.Address, conf *tls.Config) (transport.Link, error) {
	limited, cancel := context.WithTimeout(ctx, handshakeTimeout(&host.Options))
	defer cancel()
	link, err := dial(limited, host, a, conf)
	switch {
	case err == nil:
		return link, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("no answer from %s: %w", a.Authority(), ctx.Err())
	case limited.Err() != nil:
		return nil, &transport.CloseError{Cause: transport.CauseIdleTimeout, Text: "no answer from " + a.Authority()}
	}
	if closed, ok := errors.AsType[*transport.CloseError](err); ok {
		return nil, closed
	}
	// Whatever fails on the way is temporary. Only the peer's own TLS can end the redialling.
	return nil, &transport.CloseError{Cause: transport.CauseTransport, Text: transport.CloseText(err.Error()), Err: err}
}

func dial(ctx context.Context, host *session.Host, a weida.Address, conf *tls.Config) (transport.Link, error) {
	t, err := upgrade(ctx, &host.Options, a)
	if err != nil {
		return nil, err
	}
	keep := context.AfterFunc(ctx, func() { _ = t.socket.Close() }) // the next read fails
	defer keep()
	info := t.info()
	if info.Peer, err = t.secure(tls.Client, conf); err != nil {
		_ = t.Close() // the first error says more
		return nil, handshakeError(err)
	}
	link, err := mux.Dial(t, linkConfig(&host.Options, true), info, "")
	if err != nil {
		return nil, handshakeError(err) // in TLS 1.3, a client learns of its refusal on the first read
	}
	if !keep() {
		link.WaitTasks()
		return nil, ctx.Err()
	}
	return link, nil
}

// alertBadCertificate is the TLS alert that crypto/tls sends when a verifier fails.
const alertBadCertificate = 42

// handshakeError marks an error as a TLS failure if either side refused the other.
func handshakeError(err error) error {
	closed := &transport.CloseError{Cause: transport.CauseTLS, Text: transport.CloseText(err.Error()), Err: err}
	if _, untrusted := errors.AsType[*weida.UntrustedError](err); untrusted {
		closed.Code = alertBadCertificate
		return closed
	}
	// crypto/tls does not export the type of a received alert. Package websocket adds words to an
	// alert of the outer connection, which therefore does not match.
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" && op.Error() == err.Error() {
		if alert := reflect.ValueOf(op.Err); alert.CanUint() {
			closed.Code = alert.Uint()
		}
		closed.Remote = true
		return closed
	}
	return err
}

// upgrade opens a WebSocket to a.
func upgrade(ctx context.Context, o *weida.Options, a weida.Address) (*tunnel, error) {
	target := &url.URL{Scheme: "https", Host: a.Authority(), Path: socketPath}
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: target})
	if err != nil {
		return nil, errors.New("HTTPS_PROXY is not a valid URL") // err may show a password
	}
	var dialled atomic.Pointer[socket]
	connect := func(_ context.Context, _, addr string) (net.Conn, error) { // net/http's context has no deadline
		conn, err := dialTCP(ctx, o, addr)
		if err != nil {
			return nil, err
		}
		s := &socket{Conn: conn}
		dialled.Store(s)
		return s, nil
	}
	via := &http.Transport{
		Proxy: http.ProxyURL(proxy), DialContext: connect, MaxResponseHeaderBytes: maxHeaderBytes,
		// HTTPS only gets the WebSocket through proxies. The TLS inside it authenticates the peer,
		// before anything but this request is sent.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // see above
	}
	defer via.CloseIdleConnections()
	through := ""
	if proxy != nil {
		through = " through the proxy " + proxy.Host
	}
	if proxy != nil && proxy.Scheme == "https" { // it may get a password, so it is verified
		via.DialTLSContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := connect(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return tls.Client(conn, &tls.Config{ServerName: proxy.Hostname()}), nil
		}
	}
	ws, answer, err := websocket.Dial(ctx, target.String(), &websocket.DialOptions{
		Subprotocols: []string{protocolTLS}, Host: strings.TrimSuffix(target.Host, ":443"),
		HTTPClient: &http.Client{
			Transport:     via,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	})
	if err == nil {
		return newTunnel(ws, dialled.Load()), nil
	}
	if s := dialled.Load(); s != nil {
		_ = s.Close() // net/http would go on with its handshake
	}
	if answer != nil {
		return nil, fmt.Errorf("%s%s answered %s instead of opening a WebSocket%s", target, through, answer.Status,
			explanation(answer))
	}
	if cause, ok := errors.AsType[*url.Error](err); ok {
		err = cause.Err
	}
	return nil, fmt.Errorf("cannot reach %s%s: %w", a.Authority(), through, err)
}

// explanation returns the body of a refusal if it is plain text.
func explanation(answer *http.Response) string {
	if answer.Body == nil || !strings.HasPrefix(answer.Header.Get("Content-Type"), "text/plain") {
		return ""
	}
	text, _ := io.ReadAll(answer.Body) // package websocket keeps its first KiB in memory
	return ": " + strings.TrimSpace(string(text))
}

// dialTCP tries the addresses of a host in turn, each for its share of the time that ctx has left.
func dialTCP(ctx context.Context, o *weida.Options, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	ip, err := netip.ParseAddr(host)
	ips := []netip.Addr{ip}
	if err != nil {
		if ips, err = o.Resolver(ctx, host); err != nil {
			return nil, err
		}
	}
	ips = rotation.Order(ctx, ips)[:min(len(ips), o.MaxResolvedAddresses)]
	err = errors.New("the host has no address")
	for i, ip := range ips {
		deadline, _ := ctx.Deadline()
		dialer := net.Dialer{Timeout: time.Until(deadline) / time.Duration(len(ips)-i)}
		conn, failed := dialer.DialContext(ctx, "tcp", net.JoinHostPort(ip.Unmap().String(), port))
		if failed == nil {
			return conn, nil
		}
		if i == 0 {
			err = failed
		}
	}
	return nil, err
}

package weir

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/ingest/tlsdial"
	"github.com/weir-agent/weir/internal/test/certtest"
)

// listen serves the scripts over TLS. cmd/weir/e2e/windows tests the client against the daemon.
func listen(t testing.TB) (l net.Listener, path string) {
	t.Helper()
	setClientCertificate(t)
	authority := certtest.Authority(t, "test")
	authorityFile, _ := authority.Files(t)
	t.Setenv("WEIR_TLS_CA", authorityFile)
	server := certtest.Issue(t, authority, x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{server.TLS()}})
	if err != nil {
		t.Fatal(err)
	}
	return greeter{l}, tlsdial.Scheme + l.Addr().String()
}

// greeter answers the health check with which a remote connection begins.
type greeter struct{ net.Listener }

func (g greeter) Accept() (net.Conn, error) {
	nc, err := g.Listener.Accept()
	if err == nil && readFrame(nc) == frame.HealthCheck {
		nc.Write(frame.AppendHealthCheckResponse(nil))
	}
	return nc, err
}

func TestASocketWhosePeerCannotBeCheckedIsRefused(t *testing.T) {
	c := New(Options{Path: `C:\weir.sock`})
	defer c.Close()
	err := c.Push(t.Context(), Durable, []byte("x"))
	if !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "cannot check which user") {
		t.Errorf("Push = %v", err)
	}
}

// Package tlsdial connects to a remote weir, using the address format and environment variables
// that all client libraries share (docs/spec/wire.md, "Over the network").
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
package tlsdial

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/system/secretfile"
)

// Scheme is the prefix that distinguishes a remote address from a socket path.
const Scheme = "weir+tls://"

// Is reports whether address is remote.
func Is(address string) bool { return strings.HasPrefix(address, Scheme) }

// Dial connects to an address that starts with Scheme. It authenticates with the files named by
// WEIR_TLS_CERT, WEIR_TLS_KEY and WEIR_TLS_CA, which it reads on every call.
func Dial(ctx context.Context, address string) (net.Conn, error) { return DialWith(ctx, address, nil) }

// DialWith is like Dial, but authenticates with conf unless that is nil.
func DialWith(ctx context.Context, address string, conf *tls.Config) (net.Conn, error) {
	host := strings.TrimPrefix(address, Scheme)
	if _, _, err := net.SplitHostPort(host); err != nil {
		return nil, fmt.Errorf("%s is not %sHOST:PORT: %w", address, Scheme, err)
	}
	var own *x509.Certificate // the certificate in WEIR_TLS_CERT, if that is used
	if conf == nil {
		var err error
		if conf, err = fromEnvironment(); err != nil {
			return nil, err
		}
		own = conf.Certificates[0].Leaf
	}
	d := tls.Dialer{Config: conf}
	nc, err := d.DialContext(ctx, "tcp", host)
	if err != nil {
		return nil, err
	}
	if err := checkHealth(ctx, nc); err != nil {
		// The daemon's alert gives no reason. Only a pinned key outlasts its certificate.
		if own != nil && time.Now().After(own.NotAfter) {
			err = fmt.Errorf("%w: the certificate in WEIR_TLS_CERT expired at %s: renew it", err,
				own.NotAfter.Format(time.RFC3339))
		}
		return nil, fmt.Errorf("%s did not accept the connection: %w", host, errors.Join(err, nc.Close()))
	}
	return nc, nil
}

func fromEnvironment() (*tls.Config, error) {
	cert, err := loadPair(os.Getenv("WEIR_TLS_CERT"), os.Getenv("WEIR_TLS_KEY"))
	if err != nil {
		return nil, fmt.Errorf("WEIR_TLS_CERT, WEIR_TLS_KEY: %w", err)
	}
	conf := &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}}
	if name := os.Getenv("WEIR_TLS_CA"); name != "" {
		ca, err := secretfile.Read(name)
		if err != nil {
			return nil, fmt.Errorf("WEIR_TLS_CA: %w", err)
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(ca) {
			return nil, fmt.Errorf("WEIR_TLS_CA: %s contains no PEM certificate", name)
		}
	}
	return conf, nil
}

func loadPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := secretfile.Read(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := secretfile.Read(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// checkHealth performs a health check. The daemon verifies the client certificate after the client
// has finished its handshake, so only a reply proves that it was accepted.
func checkHealth(ctx context.Context, nc net.Conn) error {
	defer context.AfterFunc(ctx, func() { _ = nc.SetDeadline(time.Unix(1, 0)) })()
	buf := frame.AppendHealthCheck(nil)
	if _, err := nc.Write(buf); err != nil {
		return err
	}
	_, err := io.ReadFull(nc, buf) // the reply has the same length
	return err
}

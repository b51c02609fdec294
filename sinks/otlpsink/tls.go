//go:build !nootlp

package otlpsink

import (
	"context"
	"crypto/tls"
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/sinks/setup"
)

// certificates follows the sink's TLS files, which have been read once without an error.
type certificates struct{ files *secret.Live[*tls.Config] }

// config returns the configuration for a new connection. While the files cannot be read, it trusts the
// last authorities, and a handshake that needs the client's certificate reports the error.
func (c certificates) config() *tls.Config {
	conf, _ := c.files.Get()
	conf = conf.Clone()
	if len(conf.Certificates) > 0 {
		conf.GetClientCertificate = c.client
	}
	return conf
}

func (c certificates) client(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	conf, err := c.files.Get()
	if err != nil {
		return nil, &setup.ConfigError{Section: section, Err: err}
	}
	return &conf.Certificates[0], nil
}

// grpcTLS gives each gRPC connection the current certificates.
type grpcTLS struct {
	credentials.TransportCredentials
	certs certificates
}

func (g grpcTLS) Clone() credentials.TransportCredentials { return g }

func (g grpcTLS) ClientHandshake(ctx context.Context, host string, conn net.Conn) (
	net.Conn, credentials.AuthInfo, error,
) {
	return credentials.NewTLS(g.certs.config()).ClientHandshake(ctx, host, conn)
}

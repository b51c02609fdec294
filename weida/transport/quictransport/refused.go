package quictransport

import (
	"crypto/tls"
	"errors"
	"net"
)

// reportingRefusals returns conf with a verifier that passes the client's address to an error that asks for it.
// crypto/tls gives the address only to GetConfigForClient.
func reportingRefusals(conf *tls.Config) *tls.Config {
	if conf.VerifyConnection == nil || conf.GetConfigForClient != nil {
		return conf
	}
	reporting := conf.Clone()
	reporting.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		remote := hello.Conn.RemoteAddr()
		own := conf.Clone()
		own.VerifyConnection = func(state tls.ConnectionState) error {
			err := conf.VerifyConnection(state)
			var refusal interface{ RefusedAt(net.Addr) }
			if errors.As(err, &refusal) {
				refusal.RefusedAt(remote)
			}
			return err
		}
		return own, nil
	}
	return reporting
}

// Package freebind lets a listener take an IP address that the machine does not have yet, as FreeBind= does in a
// systemd socket unit. A daemon that starts before the network can then serve its local clients meanwhile.
//
// That would also hide a mistyped address, so it takes LISTEN_FREEBIND=1 in the environment, which the units set. It
// works only on Linux.
package freebind

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"syscall"
)

// Enabled reports whether listeners accept a missing address.
func Enabled() bool { return isSupported && os.Getenv("LISTEN_FREEBIND") == "1" }

// Config returns the configuration for a TCP or UDP listener.
func Config() *net.ListenConfig {
	if !Enabled() {
		return new(net.ListenConfig)
	}
	return &net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) error { return socket.Control(allow) }}
}

// ListenUDP is like net.ListenUDP.
func ListenUDP(address *net.UDPAddr) (*net.UDPConn, error) {
	conn, err := Config().ListenPacket(context.Background(), "udp", address.String())
	if err != nil {
		return nil, err
	}
	return conn.(*net.UDPConn), nil
}

// IsMissing reports whether host is an IP address that this machine does not have. It looks up no name.
func IsMissing(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return false
	}
	probe, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, 0))) // on any free port
	if err == nil {
		probe.Close()
	}
	return errors.Is(err, syscall.EADDRNOTAVAIL)
}

// Warn logs each host:port that a listener has taken although it is missing.
func Warn(log *slog.Logger, addresses ...string) {
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address) // the host is empty after an error
		if Enabled() && IsMissing(host) {
			log.Warn(host+" is not an address of this machine; its listener works once it appears", "listen", address)
		}
	}
}
